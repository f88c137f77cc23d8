package feed

import (
	"context"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
)

// headsLinger is how long the streams of the Heads feed stay open after the last caller has stopped waiting.
const headsLinger = 10 * time.Second

// A headWatch tracks each voter's head, the newest batch that it has executed. Unlike a run, it has a goroutine that
// keeps reading, because only the newest head matters. The hub's mutex guards its fields.
type headWatch struct {
	head    uint64 // head is the newest batch that f+1 voters have executed, if known is set.
	known   bool
	err     error         // err is set when the watch has ended.
	changed chan struct{} // changed is closed and replaced when head or err changes.
	waiters int
	used    time.Time // used is when a caller last stopped waiting.
}

// AwaitHead waits until f+1 voters have executed batch n, and returns the newest batch that f+1 voters have executed.
func (h *Hub) AwaitHead(ctx context.Context, n uint64) (uint64, error) {
	return h.awaitHead(ctx, func(head uint64) bool { return head >= n })
}

// AwaitOtherHead waits until the newest batch that f+1 voters have executed is not the given one, and returns it. It
// may be an earlier one after a seal that has lost batches, and for a moment after the voters have connected again.
func (h *Hub) AwaitOtherHead(ctx context.Context, last uint64) (uint64, error) {
	return h.awaitHead(ctx, func(head uint64) bool { return head != last })
}

func (h *Hub) awaitHead(ctx context.Context, wanted func(head uint64) bool) (uint64, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ctx.Err() != nil {
		return 0, h.closed
	}
	if h.heads == nil {
		h.heads = &headWatch{changed: make(chan struct{})}
		w := h.heads
		h.streams.Go(func() { h.watchHeads(w) })
	}
	w := h.heads
	w.waiters++
	defer func() {
		w.waiters--
		w.used = time.Now()
	}()
	for {
		switch {
		case w.known && wanted(w.head):
			return w.head, nil
		case h.ctx.Err() != nil:
			return 0, h.closed
		case w.err != nil:
			return 0, w.err
		case ctx.Err() != nil:
			return 0, ctx.Err()
		}
		h.await(ctx, w.changed, nil)
	}
}

// watchHeads keeps w current until it is no longer used or an error occurs.
func (h *Hub) watchHeads(w *headWatch) {
	again, err := h.watchEpoch(w)
	for again {
		again, err = h.watchEpoch(w)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.heads == w {
		h.heads = nil
	}
	w.err = err
	close(w.changed)
}

// watchEpoch keeps w current for as long as the members stay the same. It reports true if they have changed.
func (h *Hub) watchEpoch(w *headWatch) (again bool, err error) {
	members, err := h.members(h.ctx)
	if err != nil {
		return false, err
	}
	ctx, stop := context.WithCancel(h.ctx)
	defer stop()
	reports := h.streamHeads(ctx, members)
	heads := map[int]uint64{}
	failed := failures{}
	recheck := members.Recheck
	idle := time.NewTicker(headsLinger)
	defer idle.Stop()
	for {
		select {
		case r := <-reports:
			if err := failed.note(h.src, members.Voters, &r); err != nil {
				return false, err
			}
			if r.page != nil {
				heads[r.replica] = max(r.page.Next.Batch, 1) - 1
				h.publish(w, members, heads)
			}
		case <-recheck:
			now, err := h.members(ctx)
			if err != nil || !now.equal(&members) {
				return err == nil, err
			}
			recheck = now.Recheck
		case <-idle.C:
			if h.retire(w) {
				return false, nil
			}
		case <-ctx.Done():
			return false, h.closed
		}
	}
}

// streamHeads opens a stream of the Heads feed to each voter. Starting at batch 0 makes a replica report its head at
// once.
func (h *Hub) streamHeads(ctx context.Context, m Members) <-chan report {
	reports := make(chan report, m.Voters.Len())
	start := func() Position { return Position{} }
	for replica := range m.Voters.All() {
		h.start(func() {
			keepStreaming(ctx, h.src, m, replica, Selection{Kind: Heads}, start, func(r report) bool {
				return wait.Send(ctx, reports, r) == nil
			})
		})
	}
	return reports
}

// publish raises w.head to the newest batch that f+1 voters have reported.
func (h *Hub) publish(w *headWatch, m Members, heads map[int]uint64) {
	head, ok := m.Voters.Reached(func(replica int) (uint64, bool) {
		n, reported := heads[replica]
		return n, reported
	})
	h.mu.Lock()
	defer h.mu.Unlock()
	if ok && m.term == h.term.number && (!w.known || head > w.head) {
		w.head = head
		w.known = true
		close(w.changed)
		w.changed = make(chan struct{})
	}
}

// retire removes w from the hub if it has not been used recently, and reports whether it did. Later callers then get a
// new watch.
func (h *Hub) retire(w *headWatch) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if w.waiters > 0 || time.Since(w.used) < headsLinger {
		return false
	}
	h.heads = nil
	return true
}
