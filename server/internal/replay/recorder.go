// Package replay makes a batch give the same answers when it is executed again, and notices if it does not.
//
// A restart replays the log from the saved state, possibly with a different program. A replica therefore has a
// [Recorder] remember what its application has written and answered since that state, and saves these effects when it
// stops gracefully. The next start applies them instead of calling the application. The saved state and the log are
// left as they are, and the replay passes through every checkpoint, so the replica can still serve the certified state
// or roll back to it.
//
// A crash leaves no effects, but only a fingerprint of each answer, with which [ChangedAnswer] compares the new ones.
package replay

import (
	"bytes"
	"fmt"
	"slices"
	"sort"

	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/statemachine"
)

// maxEffectsBuffer is the capacity, in bytes, of the largest buffer that is reused for the next batch.
const maxEffectsBuffer = 4 << 20

// A Recorder wraps an application so that it executes each batch only once. It remembers the batch's effects, and
// applies those if the batch is replayed. It is not safe for concurrent use.
type Recorder struct {
	apps.Host
	effects []storage.Effects // effects holds the effects above the saved state, in batch order.
	size    int               // size is the total size of their data, in bytes.
	fresh   int               // fresh is the number of bytes of effects since the last save began.
	limit   int               // limit bounds size.
	state   recordingState

	// stale is set while the state has changes that the application has not seen, so that any
	// caches that it keeps are out of date.
	stale bool
}

// NewRecorder returns a Recorder that holds at most limit bytes of new effects. Batches beyond the limit are not
// remembered: the next start executes them again and compares their results, as it does after a crash.
func NewRecorder(app apps.Host, limit int) *Recorder { return &Recorder{Host: app, limit: limit} }

// Effects returns the remembered effects, in batch order.
func (c *Recorder) Effects() []storage.Effects { return c.effects }

// FileSize returns the size of a file with the remembered effects, in bytes.
func (c *Recorder) FileSize() int { return storage.EffectsFileSize(len(c.effects), c.size) }

// Fresh returns the size of the effects of the batches since ResetFresh, including those that did not fit, in bytes.
func (c *Recorder) Fresh() int { return c.fresh }

// ResetFresh notes that a save of the state has begun.
func (c *Recorder) ResetFresh() { c.fresh = 0 }

// Load replaces the remembered effects with those in list that lie above the state at n.
func (c *Recorder) Load(list []storage.Effects, n uint64) {
	c.effects = list
	c.size = 0
	for i := range list {
		c.size += len(list[i].Data)
	}
	c.Release(n)
}

// Release forgets the effects up to batch n.
func (c *Recorder) Release(n uint64) {
	covered := c.UpTo(n)
	for i := range covered {
		c.size -= len(covered[i].Data)
	}
	c.effects = slices.Delete(c.effects, 0, len(covered))
}

// UpTo returns the effects of the batches up to n.
func (c *Recorder) UpTo(n uint64) []storage.Effects {
	i := len(c.effects)
	if i > 0 && c.effects[i-1].N > n {
		i = sort.Search(i, func(k int) bool { return c.effects[k].N > n })
	}
	return c.effects[:i]
}

// Apply implements statemachine.StateMachine.
func (c *Recorder) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	at := len(c.UpTo(b.N - 1))
	if at < len(c.effects) && c.effects[at].N == b.N {
		if c.effects[at].Batch == b.Seed {
			Repeat(&c.effects[at], b.Ops, st, r)
			c.stale = true
			if at == len(c.effects)-1 {
				c.refresh(b.N, st)
			}
			return
		}
		c.Load(c.effects[:at], 0) // The log has lost the batches that the remaining effects belong to.
	}
	c.refresh(b.N-1, st)
	s := &c.state
	*s = recordingState{State: st, ops: b.Ops, results: r, buf: s.buf[:0], room: c.limit - c.size}
	c.Host.Apply(b, s, r)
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
func (c *Recorder) refresh(n uint64, st statemachine.State) {
	if !c.stale {
		return
	}
	if err := c.Restored(n, st); err != nil {
		panic(fmt.Sprintf("the application refuses the state at %d: %v", n, err))
	}
}

// Restored implements statemachine.Restorer.
func (c *Recorder) Restored(n uint64, st statemachine.State) error {
	c.stale = false
	return c.Host.Restored(n, st)
}

// Read implements statemachine.Reader.
func (c *Recorder) Read(op []byte, st statemachine.View, b []byte) (result []byte, ok bool) {
	if c.stale {
		return b, false
	}
	return c.Host.Read(op, st, b)
}

// ReadAt implements statemachine.PastReader.
func (c *Recorder) ReadAt(n uint64, op []byte, st statemachine.View, b []byte) (result []byte, ok bool) {
	if c.stale {
		return b, false
	}
	return c.Host.ReadAt(n, op, st, b)
}

// CurrentApp returns the application, or nil while its caches are out of date.
func (c *Recorder) CurrentApp() statemachine.StateMachine {
	if c.stale {
		return nil
	}
	return c.Host.CurrentApp()
}
