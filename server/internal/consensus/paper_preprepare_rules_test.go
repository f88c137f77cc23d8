package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

func TestABackupRefusesASpaceThatOlderReleasesCouldNotParse(t *testing.T) {
	remove := request.Request{Number: 1, Kind: request.KindConfig, Op: new(request.Space).AppendOp(nil)}
	g, err := request.ParseGroup((&request.Group{Client: "admin/1", Requests: []request.Request{remove}}).Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	for version, want := range []Reason{BadBatch, BadBatch, BadBatch, OK} {
		l := newLab(t, 4, 1, func(c *Config) { c.RulesVersion = uint64(version) })
		b := message.NewBatch(l.c.id, message.Header{N: 1, WallUS: l.c.wallUS}, []request.GroupView{g})
		if got := l.admitBatch(b, false); got != want {
			t.Errorf("rules version %d: got %v, want %v", version, got, want)
		}
	}
}
