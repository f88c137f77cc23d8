package replica

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/driver"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/storage"
)

// A full disk halts its replica, and equal replicas have full disks at the same time. So each
// replica checks the free space on its own disk, and refuses new requests while there is
// still enough for what it must write without them.

// spaceCheck is the result of a check.
type spaceCheck struct {
	storage.Space
	low error // why requests are refused, nil while they are accepted
}

// diskSpace has what is known of the disk.
type diskSpace struct {
	last atomic.Pointer[spaceCheck] // nil before the first one

	// Of shouldStepDown.
	committed uint64    // at the last check
	rose      time.Time // when a check found it higher than before
	busy      time.Time // since when it rises although the disk is low, without a long pause; zero: it does not
}

// watchDiskSpace periodically checks the free space, and makes the record of answers durable.
func (r *Replica) watchDiskSpace(ctx context.Context) {
	if r.disk == nil {
		return
	}
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	rewritten := 0
	for {
		in, cancel := context.WithTimeout(ctx, checkInterval)
		if n, err := inspectExecutor(in, r.exec, r.disk.bytesToWrite); err == nil {
			rewritten = n // a busy executor has about as much as before
		}
		cancel()
		if err := r.disk.past.answers.Sync(); err != nil { // here no request waits for it
			r.diskFailed(err)
		}
		now, err := r.disk.store.Space(rewritten)
		if err == nil { // otherwise the next write fails
			r.updateSpace(now)
		}
		if r.shouldStepDown(time.Now()) {
			r.log.Warn("gives the view up: its disk is low, and others go on taking requests", "view", r.view.Load())
			r.inbox.put(driver.Item{From: driver.FromSelf, Input: consensus.Input{Kind: consensus.InDrain}})
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// bytesToWrite returns what the replica may have to write even if it takes no more requests: the
// application's state at the next save, and the effects at a stop. It runs in the executor.
func (d *disk) bytesToWrite(e *execution.Engine) int {
	return e.StateBytes() + storage.EffectsFileSize(len(d.past.app.effects), d.past.app.size)
}

// updateSpace decides whether requests are accepted. After a refusal it takes an eighth more
// free space to accept them again, so that the decision does not flap.
func (r *Replica) updateSpace(now storage.Space) {
	was := r.checkSpace()
	if was != nil {
		now.Required += now.Required / 8
	}
	check := &spaceCheck{Space: now}
	if now.Free < now.Required {
		check.low = fmt.Errorf("the disk of replica %d is low: the file system of %s has %d MiB free, %d MiB are needed before it takes new requests; free space there, or restart with a smaller history_keep",
			r.o.Index, r.disk.dir, now.Free>>20, (now.Required+1<<20-1)>>20)
	}
	r.space.last.Store(check)
	switch {
	case was != nil && check.low == nil:
		r.log.Info("the disk has room again, requests are taken", "free_bytes", now.Free, "least_bytes", now.Required)
	case was == nil && check.low != nil:
		r.log.Warn("requests are refused", "reason", check.low, "free_bytes", now.Free, "least_bytes", now.Required)
	}
}

// checkSpace returns an error while the disk is too full for new requests.
func (r *Replica) checkSpace() error { return r.lastSpace().low }

// lastSpace returns the result of the last check, zero before the first one.
func (r *Replica) lastSpace() (c spaceCheck) {
	if p := r.space.last.Load(); p != nil {
		c = *p
	}
	return c
}

const (
	// stepDownAfter is how long batches must continue while the disk of the primary is low
	// before it starts a view change. Other replicas with low disks refuse their clients by
	// then.
	stepDownAfter = 3 * time.Second
	// maxPause is the longest pause between these batches: clients that were refused here
	// ask all replicas after a second.
	maxPause = 2 * time.Second
)

// shouldStepDown reports whether this primary should start a view change: its disk is low,
// and the others still relay requests. As a backup it continues while it has space.
func (r *Replica) shouldStepDown(now time.Time) bool {
	p := r.loopState.Load()
	if p == nil {
		return false
	}
	w := &r.space
	more := p.info.LastCommitted > w.committed
	if w.committed = p.info.LastCommitted; more {
		w.rose = now
	}
	since(&w.busy, now, r.checkSpace() != nil && r.leads() && now.Sub(w.rose) <= maxPause)
	if !more || w.busy.IsZero() || now.Sub(w.busy) < stepDownAfter {
		return false
	}
	w.busy = time.Time{}
	return true
}
