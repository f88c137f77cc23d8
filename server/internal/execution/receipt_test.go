package execution

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

func TestAReceiptTakesTheResultFromTheHistory(t *testing.T) {
	l := newLab(t, &echo{}, func(c *Config) { c.ResultCache, c.MaxClients = 0, 1 })
	want := func(n uint64, value string) {
		t.Helper()
		r, result, err := l.ReceiptIn(n, "alice", 1)
		if err != nil || r.N != n || string(r.Op) != value || r.Result != testCluster.ValueDigest([]byte(value)) {
			t.Fatalf("got the receipt %+v (%v), want one for %q in batch %d", r, err, value, n)
		}
		wantOutcome(t, result, request.StatusOK, n, value)
	}
	l.one("alice", 1, 1, text(200))
	want(1, text(200)) // The client table has only a tombstone.

	l.one("alice", 1, 1, "a duplicate")
	if r, _, err := l.ReceiptIn(2, "alice", 1); err == nil {
		t.Errorf("got the receipt %+v for an operation that was skipped", r)
	}
	l.one("bob", 1, 1, "evicts alice")
	l.one("alice", 1, 1, "again")
	want(1, text(200))
	want(4, "again")
}

func TestARestoredClusterSignsReceiptsUnderItsOwnID(t *testing.T) {
	former := newLab(t, &echo{}, func(c *Config) { c.Cluster = crypto.ClusterID{99} })
	former.one("alice", 1, 1, "pay bob 5")

	h := newHost(t, persistConfig(), newKV)
	h.Adopt().Done(&message.State{N: 1})
	h.saver.disk.state.N = 1
	if err := h.ImportHistory(slices.Collect(former.Records(1, 1, true))); err != nil {
		t.Fatal(err)
	}
	r, _, err := h.ReceiptIn(1, "alice", 1)
	if err != nil || string(r.Op) != "pay bob 5" || r.Result != h.cfg.Cluster.ValueDigest(r.Op) {
		t.Errorf("got the receipt %+v (%v), want the former result, hashed with the new id", r, err)
	}
}
