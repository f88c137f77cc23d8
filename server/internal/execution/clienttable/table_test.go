package clienttable

import (
	"reflect"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

func TestARequestIsExecutedOnceAndThenExpires(t *testing.T) {
	l := newLab(t, nil)
	l.one("a", 5, "first")
	if r := l.one("a", 5, "second"); r.Status != request.StatusOK || r.N != 1 || string(r.Value) != "first" {
		t.Errorf("the duplicate gets %+v, want the result of batch 1", r)
	}
	l.one("a", 5+uint64(l.cfg.ClientWindow), "")
	if r := l.one("a", 5, "third"); r.Status != request.StatusExpired {
		t.Errorf("a number below the window gets %+v, want it to have expired", r)
	}
}

func TestABatchReportsOnlyItsOwnClientsAndEvictions(t *testing.T) {
	l := newLab(t, func(c *Config) { c.MaxClients = 2 })
	l.one("old", 0, "")
	l.one("idle", 0, "")
	l.execute("new", 0, "")
	l.execute("new", 2, "")
	want := []consensus.Window{{Client: "old", Gone: true}, {Client: "new", Bits: []uint64{0b101, 0}}}
	if got, _ := l.EndBatch(l.n); !reflect.DeepEqual(got, want) {
		t.Errorf("the batch reports %+v, want %+v", got, want)
	}
	if got, _ := l.EndBatch(l.n + 1); len(got) > 0 {
		t.Errorf("an empty batch reports %+v", got)
	}
}
