package execution

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// readAll calls f for each remaining piece of r.
func readAll(t *testing.T, r *Reading, f func(p *Piece) error) {
	t.Helper()
	for done := false; !done; {
		var list []Piece
		var err error
		if list, done, err = r.Next(); err != nil {
			t.Fatal(err)
		}
		for i := range list {
			if err := f(&list[i]); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestACheckpointIsUnaffectedByLaterBatchesWhileItIsRead(t *testing.T) {
	l := newLab(t, kv.New(), nil)
	for k := range uint64(500) {
		l.one(fmt.Sprint("client ", k%50), 1, k/50, fmt.Sprintf("put %d %s", k, text(int(k))))
	}
	l.exec()
	l.exec() // From now on the engine retains two checkpoints at a time.
	n := l.lastN
	before := l.store.Held()
	r := l.OpenSnapshot(n)
	if l.OpenSnapshot(n+1) != nil {
		t.Error("a missing checkpoint could be read")
	}
	check, err := NewPieceChecker(testCluster, 128, r.State())
	if err != nil {
		t.Fatal(err)
	}
	first, done, err := r.Next()
	if err != nil || done || len(first) == 0 {
		t.Fatalf("first call to Next: got %d pieces, done %t, error %v; want some pieces and more to come",
			len(first), done, err)
	}
	for i := range first {
		if err := check.Add(&first[i]); err != nil {
			t.Fatal(err)
		}
	}
	for k := range uint64(40) { // Later checkpoints supersede the one that is being read.
		l.one(fmt.Sprint("client ", k), 1, 50, fmt.Sprintf("put %d other", 12*k))
		l.exec()
	}
	if l.CheckpointState(n) != nil {
		t.Fatal("the engine still retains the checkpoint, so the test proves nothing")
	}
	readAll(t, r, check.Add)
	if err := check.Done(); err != nil {
		t.Error(err)
	}
	r.Release()
	r.Release() // A second call does nothing.
	if _, _, err := r.Next(); err == nil {
		t.Error("a released checkpoint can be read")
	}
	l.exec()
	if held := l.store.Held(); held.Versions > before.Versions {
		t.Errorf("%d versions are held after the read, but %d were held before", held.Versions, before.Versions)
	}
}

func TestAStateMovesToAnotherCluster(t *testing.T) {
	old := newLab(t, kv.New(), nil)
	old.one("a", 7, 1, "put colour green")
	old.one("a", 7, 2, "put colour blue")
	old.one("b", 7, 1, "put long "+text(5000))
	old.exec()
	r := old.OpenSnapshot(old.lastN)
	next := newLab(t, kv.New(), func(c *Config) { c.Cluster = [32]byte{9} })
	a := next.Adopt()
	readAll(t, r, a.Add)
	a.Done(r.State())

	// The retry gets its original result, from batch 1.
	wantOutcome(t, next.one("a", 7, 1, "put colour green"), 1, 1, "OK")
	wantOutcome(t, next.one("a", 7, 3, "get colour"), 1, old.lastN+2, "blue")
	next.exec()
	s := next.CheckpointState(next.lastN)
	if s.AppRoot != next.store.Root() || s.AppRoot == r.State().AppRoot {
		t.Error("the digests are still those of the old cluster")
	}
	if s.HistorySize != next.lastN {
		t.Errorf("the history tree has %d leaves after batch %d, want one per batch", s.HistorySize, next.lastN)
	}
	check, err := NewPieceChecker(next.cfg.Cluster, 128, s)
	if err != nil {
		t.Fatal(err)
	}
	readAll(t, next.OpenSnapshot(next.lastN), check.Add)
	if err := check.Done(); err != nil {
		t.Error(err)
	}
}

func TestAStateNeedsRoomInTheNewCluster(t *testing.T) {
	old := newLab(t, kv.New(), nil)
	old.one("a", 7, 1, "put long "+text(5000))
	old.one("b", 7, 1, "get long")
	old.exec()
	for name, limit := range map[string]func(*Config){ //maporder: the cases are independent
		"max_state_bytes": func(c *Config) { c.MaxStateBytes = 1000 },
		"max_clients":     func(c *Config) { c.MaxClients = 1 },
	} {
		next := newLab(t, kv.New(), limit)
		a, r := next.Adopt(), old.OpenSnapshot(old.lastN)
		var failed error
		readAll(t, r, func(p *Piece) error {
			if err := a.Add(p); failed == nil {
				failed = err
			}
			return nil
		})
		if failed == nil {
			t.Errorf("with a small %s, the whole state was still accepted", name)
		}
		r.Release()
	}
	if _, err := NewPieceChecker(testCluster, 0, &message.State{}); err == nil {
		t.Error("a client window of 0 was accepted")
	}
}
