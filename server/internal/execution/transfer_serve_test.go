package execution

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// A checkpoint that is being fetched costs at most one copy of the state, however long the transfer takes and however
// often the state changes in the meantime.
func TestACheckpointThatIsBeingFetchedCostsACopyOfTheState(t *testing.T) {
	r := newRing(t, 20, 0, puts)
	e := r.engines[0]
	old := r.certificate(20)
	want := *e.CheckpointState(20)
	for n := 21; n <= 400; n++ {
		e.Serve(3, &message.FetchManifest{N: 20}, func(message.ReplicaID, message.Message) {})
		x := ringExec(n, n%5 == 0)
		x.Stable = uint64(n-1) / 5 * 5
		e.Execute(x)
		e.finishCheckpoint()
	}
	held, copies := e.store.Held(), e.clients.Held().Copies
	if buckets := 900; held.Buckets > 3*buckets || copies > (merkle.MaxIdle+3)*e.Clients() ||
		held.Values > 3*buckets {
		t.Errorf("the store holds %+v for %d buckets, and the table holds %d copies of %d clients; want a bounded number",
			held, buckets, copies, e.Clients())
	}
	if got := snapshotRoot(e, 20); got != want.AppRoot {
		t.Fatalf("the checkpoint at 20 has changed: its root is %s", got)
	}
	r.engines[3].Install(old, four)
	r.engines[1], r.engines[2] = e, e
	r.run(10)
	if r.done == nil || *r.done.State != want {
		t.Fatalf("installed %+v, want the state at 20", r.done)
	}
}

// Each peer retains one checkpoint at a time, and does not affect the one that another peer is fetching.
func TestSection6_5_EachPeerKeepsTheCheckpointThatItFetches(t *testing.T) {
	r := newRing(t, 20, 0, puts)
	e := r.engines[0]
	ask := func(peer message.ReplicaID, n uint64) {
		e.Serve(peer, &message.FetchManifest{N: n}, func(message.ReplicaID, message.Message) {})
	}
	next := 21
	until := func(last int) {
		for ; next <= last; next++ {
			x := ringExec(next, next%20 == 0)
			x.Stable = uint64(next-1) / 20 * 20
			e.Execute(x)
		}
		e.finishCheckpoint()
	}
	want := func(when string, list ...uint64) {
		t.Helper()
		for n := uint64(20); n <= 60; n += 20 {
			if got := e.CheckpointState(n) != nil; got != slices.Contains(list, n) {
				t.Fatalf("%s: checkpoint %d retained = %v, want the opposite", when, n, got)
			}
		}
	}
	ask(2, 20)
	until(41)
	ask(3, 40)
	until(101)
	want("two are fetched", 20, 40)
	ask(2, 40)
	e.Tick(1, nil)
	want("both fetch the same", 40)
	e.Tick(leaseTicks, nil)
	want("nobody fetches any more")
}

// A peer that asks for the digests again and again must not delay the execution of batches.
func TestSection9_DigestsAreMadeOncePerCheckpoint(t *testing.T) {
	e := newRing(t, 20, 0, puts).engines[0]
	q := &message.FetchNodes{N: 20, Component: message.Application}
	for i := range uint32(message.MaxIndexes) {
		q.Indexes = append(q.Indexes, i)
	}
	var first, last *message.Nodes
	ask := func() {
		e.Serve(3, q, func(_ message.ReplicaID, m message.Message) { last = m.(*message.Nodes) })
	}
	ask()
	first = last
	if allocs := testing.AllocsPerRun(5, ask); allocs > 20 { // Reading a bucket would cost one allocation.
		t.Errorf("serving the digests again took %v allocations, want at most 20", allocs)
	}
	if !slices.Equal(first.Digests, last.Digests) {
		t.Error("the second answer has different digests from the first")
	}
	for i, d := range first.Digests {
		if bucketDigest(e.checkpointAt(20), i) != d {
			t.Fatalf("bucket %d does not have digest %s", i, d)
		}
	}
}
