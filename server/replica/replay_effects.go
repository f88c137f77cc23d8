package replica

import (
	"bytes"
	"fmt"
	"slices"
	"sort"

	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/storage"
)

// A restart replays the log from the saved state, possibly with a different program. A replica therefore remembers what
// its application has written and answered since that state, and saves these effects when it stops gracefully. The next
// start applies them instead of calling the application. The saved state and the log are left as they are, and the
// replay passes through every checkpoint, so the replica can still serve the certified state or roll back to it.

const (
	// maxEffectSaves bounds the effects held in memory, as a multiple of the size at which they trigger an early save of
	// the state. Batches beyond the bound are not remembered: the next start executes them again and compares their
	// results, as it does after a crash.
	maxEffectSaves = 4
	// maxEffectsBuffer is the capacity, in bytes, of the largest buffer that is reused for the next batch.
	maxEffectsBuffer = 4 << 20
)

// A recorder wraps an application so that it executes each batch only once. It remembers the batch's effects, and
// applies those if the batch is replayed.
type recorder struct {
	application
	effects []storage.Effects // effects holds the effects above the saved state, in batch order.
	size    int               // size is the total size of their data, in bytes.
	fresh   int               // fresh is the number of bytes of effects since the last save began.
	limit   int               // limit bounds size. If it is 0, nothing new is remembered.
	state   recordingState

	// stale is set while the state has changes that the application has not seen, so that any
	// caches that it keeps are out of date.
	stale bool
}

// load replaces the remembered effects with those in list that lie above the state at n.
func (c *recorder) load(list []storage.Effects, n uint64) {
	c.effects, c.size = list, 0
	for i := range list {
		c.size += len(list[i].Data)
	}
	c.release(n)
}

// release forgets the effects up to batch n.
func (c *recorder) release(n uint64) {
	covered := c.upTo(n)
	for i := range covered {
		c.size -= len(covered[i].Data)
	}
	c.effects = slices.Delete(c.effects, 0, len(covered))
}

// upTo returns the effects of the batches up to n.
func (c *recorder) upTo(n uint64) []storage.Effects {
	i := len(c.effects)
	if i > 0 && c.effects[i-1].N > n {
		i = sort.Search(i, func(k int) bool { return c.effects[k].N > n })
	}
	return c.effects[:i]
}

// Apply implements statemachine.StateMachine.
func (c *recorder) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	at := len(c.upTo(b.N - 1))
	if at < len(c.effects) && c.effects[at].N == b.N {
		if c.effects[at].Batch == b.Seed {
			repeat(&c.effects[at], b.Ops, st, r)
			c.stale = true
			if at == len(c.effects)-1 {
				c.refresh(b.N, st)
			}
			return
		}
		c.load(c.effects[:at], 0) // The log has lost the batches that the remaining effects belong to.
	}
	c.refresh(b.N-1, st)
	s := &c.state
	*s = recordingState{State: st, ops: b.Ops, results: r, buf: s.buf[:0], room: c.limit - c.size}
	c.application.Apply(b, s, r)
	s.addResults()
	c.fresh += len(s.buf) + s.dropped
	if s.dropped == 0 {
		c.effects = slices.Insert(c.effects, at, storage.Effects{N: b.N, Batch: b.Seed, Data: bytes.Clone(s.buf)})
		c.size += len(s.buf)
	}
	if cap(s.buf) > maxEffectsBuffer {
		s.buf = nil
	}
}

// refresh lets the application reload the state after batch n, if it has missed any changes.
func (c *recorder) refresh(n uint64, st statemachine.State) {
	if !c.stale {
		return
	}
	if err := c.Restored(n, st); err != nil {
		panic(fmt.Sprintf("the application refuses the state at %d: %v", n, err))
	}
}

// Restored implements statemachine.Restorer.
func (c *recorder) Restored(n uint64, st statemachine.State) error {
	c.stale = false
	return c.application.Restored(n, st)
}

// Read implements statemachine.Reader.
func (c *recorder) Read(op []byte, st statemachine.View, b []byte) (result []byte, ok bool) {
	if c.stale {
		return b, false
	}
	return c.application.Read(op, st, b)
}

// ReadAt implements statemachine.PastReader.
func (c *recorder) ReadAt(n uint64, op []byte, st statemachine.View, b []byte) (result []byte, ok bool) {
	if c.stale {
		return b, false
	}
	return c.application.ReadAt(n, op, st, b)
}

// Emit implements statemachine.Emitter. Events are among the effects, so that followers still get them after a restart.
func (s *recordingState) Emit(topic string, data []byte) {
	if s.begin(effectEmit, []byte(topic), len(data)) {
		s.buf = appendSized(s.buf, data)
	}
	statemachine.Emit(s.State, topic, data)
}
