package health

import (
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/protocol/message"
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
	first.Exhibit = &pbftv1.Exhibit{Subject: evidence.Receipt, Accused: &pbftv1.SignedStatement{Replica: 3}}
	want("0:accuses?", "exports any signed proof")
	second.Dissent = first.Dissent[:1]
	want("3:dissent?", "false votes, according to replicas 0 and 1")
	second.Key = "a predecessor's key"
	want("0:accuses?", "exports any signed proof")
	c.view.Dissent = new(evidence.Book)
	c.view.Dissent.Note(evidence.Member{Index: 3}, evidence.Results)
	want("3:dissent?", "false results, according to this client and replica 0")
}

func TestOneReporterNeedsAConclusiveExhibit(t *testing.T) {
	id, replicas := crypto.ClusterID{1}, make([]membership.Replica, 4)
	for i := range replicas {
		replicas[i] = membership.Replica{Addr: "a:1", Key: crypto.FormatPublicKey(crypto.DevelopmentSigner(id, i).Public())}
	}
	known, err := membership.FromReplicas(id, replicas)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		subject, durability string
		named               bool
	}{{evidence.NewView, "disk", true}, {evidence.NewView, "memory", false}, {evidence.Checkpoint, "disk", false}} {
		var both []*pbftv1.SignedStatement
		for _, d := range []crypto.Digest{{1}, {2}} {
			tag, signed := crypto.TagNewView, (&message.NewView{Replica: 3, DecisionDigest: d}).AppendSigned(nil)
			if test.subject == evidence.Checkpoint {
				tag, signed = crypto.TagCheckpoint, (&message.Checkpoint{Replica: 3, Digest: d}).AppendSigned(nil)
			}
			signature := crypto.DevelopmentSigner(id, 3).Sign(id, tag, signed)
			both = append(both, &pbftv1.SignedStatement{Replica: 3, Signed: signed, Signature: signature[:]})
		}
		c := fourReplicas(t, func(all []Replica) {
			for _, r := range all {
				r.Claim.Durability = test.durability
			}
		})
		p := c.Claim(0).Peers[3]
		c.view.Known, p.Dissent = known, []*pbftv1.Counter{{Name: evidence.Views, Value: 1}}
		p.Exhibit = &pbftv1.Exhibit{Subject: test.subject, Key: replicas[3].Key, Accused: both[0], Against: both[1:]}
		if d := c.Dissent(3); d.Named != test.named || d.Proven != test.named {
			t.Errorf("%+v: got %+v", test, d)
		}
	}
}
