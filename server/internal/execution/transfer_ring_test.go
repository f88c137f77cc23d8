package execution

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// ring is a test network that delivers messages between engines in order, on one goroutine.
type ring struct {
	t         *testing.T
	engines   []*Engine
	queue     []parcel
	lie       func(from int, m message.Message) message.Message // optional; returning nil drops the message
	done      *Installed
	sent      map[string]int // the number of messages sent, by type
	bytes     int
	tick      uint64
	delay     uint64            // the latency of a message, in ticks
	meanwhile func(tick uint64) // if not nil, is called on each tick to let the sources make progress
}

type parcel struct {
	from, to int
	m        message.Message
	at       uint64 // the tick at which it arrives
}

func (r *ring) post(from int) Post {
	return func(to message.ReplicaID, m message.Message) {
		if r.lie != nil {
			m = r.lie(from, m)
		}
		if m == nil {
			return
		}
		r.sent[fmt.Sprintf("%T", m)]++
		if p, ok := m.(*message.Piece); ok {
			r.bytes += len(p.Data)
		}
		r.queue = append(r.queue, parcel{from, int(to), m, r.tick + r.delay})
	}
}

// run delivers messages until the state is installed or the given number of ticks has passed.
func (r *ring) run(ticks int) { r.runFrom(0, ticks) }

func (r *ring) runFrom(first uint64, ticks int) {
	for tick := first; tick < first+uint64(ticks); tick++ {
		r.tick = tick
		if r.meanwhile != nil {
			r.meanwhile(tick)
		}
		for _, e := range r.engines {
			e.Tick(tick, r.post(int(e.cfg.Self)))
			e.finishCheckpoint() // A fetching engine needs the digest of its own state.
		}
		for len(r.queue) > 0 && r.queue[0].at <= tick && r.done == nil {
			p := r.queue[0]
			r.queue = r.queue[1:]
			e := r.engines[p.to]
			e.Serve(message.ReplicaID(p.from), p.m, r.post(p.to))
			r.done = e.Receive(message.ReplicaID(p.from), p.m, r.post(p.to))
		}
		if r.done != nil {
			return
		}
	}
}

// newRing creates four engines. All but the last execute the batches that fill returns. They take a checkpoint at the
// batch numbered at, and then execute the given number of further batches.
func newRing(t *testing.T, at, more int, fill func(n int) *message.Batch) *ring {
	r := &ring{t: t, sent: map[string]int{}}
	for i := range 4 {
		c := labConfig()
		c.Self = message.ReplicaID(i)
		e, err := New(c, newLabMachine())
		if err != nil {
			t.Fatal(err)
		}
		r.engines = append(r.engines, e)
	}
	for n := 1; n <= at+more; n++ {
		b := fill(n)
		for _, e := range r.engines[:3] {
			e.Execute(&consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n == at})
		}
	}
	for _, e := range r.engines[:3] {
		e.finishCheckpoint()
	}
	return r
}

func (r *ring) certificate(n uint64) *message.Certificate {
	d := message.CheckpointDigest(testCluster, r.engines[0].CheckpointState(n))
	c := &message.Certificate{}
	for i := range 3 {
		c.Votes = append(c.Votes, message.Checkpoint{N: n, Replica: message.ReplicaID(i), Digest: d})
	}
	return c
}

// replay makes the last engine execute the batches up to n.
func (r *ring) replay(n int) {
	for e := r.engines[3]; e.lastN < uint64(n); {
		e.Execute(ringExec(int(e.lastN)+1, false))
	}
}

// silent returns a lie function that drops all messages from the given engines.
func silent(engines ...int) func(from int, m message.Message) message.Message {
	return func(from int, m message.Message) message.Message {
		if slices.Contains(engines, from) {
			return nil
		}
		return m
	}
}

// same checks that the last engine continues exactly as the first does.
func (r *ring) same(from int, fill func(n int) *message.Batch) {
	r.t.Helper()
	a, b := r.engines[0], r.engines[3]
	for n := from; n <= from+8; n++ {
		batch := fill(n)
		for _, e := range []*Engine{a, b} {
			if e.lastN < uint64(n) {
				e.Execute(&consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: batch.Digest, Batch: batch,
					Checkpoint: n == from+8})
			}
		}
	}
	a.finishCheckpoint()
	b.finishCheckpoint()
	x, y := a.checkpoints[len(a.checkpoints)-1].state, b.checkpoints[len(b.checkpoints)-1].state
	if *x != *y {
		r.t.Fatalf("after the transfer\n%+v\nwant\n%+v", *y, *x)
	}
	if got := snapshotRoot(b, y.N); got != y.AppRoot { // The engine does not rehash fetched buckets, so check them here.
		r.t.Fatalf("the state hashes to %s, but its root is %s", got, y.AppRoot)
	}
}

// putsMade caches the results of puts by batch number. This is safe because nothing modifies a batch, and worthwhile
// because dozens of tests execute the same batches.
var putsMade = map[int]*message.Batch{}

// puts returns batch n of a workload with many keys, some long values, several clients, and gaps in their numbers.
func puts(n int) *message.Batch {
	if b := putsMade[n]; b != nil {
		return b
	}
	var ops []labOp
	for k := range 40 {
		size := 20 + 13*k
		if k%10 == 0 {
			size = 5000 * (1 + n%3)
		}
		ops = append(ops, labOp{client: fmt.Sprint("c", (n+k)%7), number: uint64(n*40 + k),
			key: fmt.Sprint("key", (n*17+k*31)%900), value: bytes.Repeat([]byte{byte(n), byte(k)}, size/2)})
	}
	putsMade[n] = labBatch(n, ops)
	return putsMade[n]
}
