package health

import (
	"strings"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/dissent"
)

func TestDissentNeedsACorrectObserver(t *testing.T) {
	c := fourReplicas(t, func([]Replica) {})
	want := func(problems, text string) {
		t.Helper()
		if got := kinds(c); got != problems || !strings.HasSuffix(c.Problems()[0].Text, text) {
			t.Errorf("got %q in %v, want %q and the text %q", got, c.Problems(), problems, text)
		}
	}
	first, second := c.Claim(0).Peers[3], c.Claim(1).Peers[3]
	first.Dissent = []*pbftv1.Counter{{Name: "votes", Value: 1}, {Name: "state", Value: 1}, {Name: "advice", Value: 1}}
	first.Exhibit = &pbftv1.Exhibit{Subject: dissent.Receipt, Accused: &pbftv1.SignedStatement{Replica: 3}}
	want("0:accuses?", "who is at fault")
	second.Dissent = first.Dissent[:1]
	want("3:dissent?", "false votes, according to replicas 0 and 1")
	second.Key = "a predecessor's key"
	want("0:accuses?", "who is at fault")
	c.view.Dissent = new(dissent.Book)
	c.view.Dissent.Note(dissent.Member{Index: 3}, dissent.Results)
	want("3:dissent?", "false results, according to this client and replica 0")
}
