package replica

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
)

// minStallTimeout is the least stallTimeout. A view change, or a pause of a busy machine, is
// shorter.
const minStallTimeout = time.Second

// stallTimeout is how long a part of the replica may make no progress before the replica is
// not ready. After the same time the others replace a primary.
func (r *Replica) stallTimeout() time.Duration {
	return max(r.config().ViewChangeTimeout, minStallTimeout)
}

// loopState is what the event loop publishes at every tick. It can be read while the event
// loop hangs.
type loopState struct {
	at       time.Time
	info     consensus.Info
	changing time.Time // when the present view change began, zero if there is none
	full     time.Time // since when the window is full, zero if it is not
}

// publish stores the loopState. Only the event loop calls it.
func (r *Replica) publish(now time.Time, info *consensus.Info) {
	window := uint64(r.config().Window())
	r.window.update(now, info, window)
	p := &loopState{at: now, info: *info}
	if last := r.loopState.Load(); last != nil {
		p.changing, p.full = last.changing, last.full
	}
	since(&p.changing, now, info.Status == message.Changing)
	since(&p.full, now, info.LastCommitted >= info.LowWatermark+window)
	r.loopState.Store(p)
}

// since sets t to the time from which on a condition holds, zero while it does not.
func since(t *time.Time, now time.Time, holds bool) {
	switch {
	case !holds:
		*t = time.Time{}
	case t.IsZero():
		*t = now
	}
}

// effectiveStatus returns the status that clients and operators see, and the reason for it.
// A replica whose state may be wrong still votes for the order of batches, but it serves nothing,
// so it counts as halted.
func (r *Replica) effectiveStatus() (s message.ReplicaStatus, why string) {
	s = message.ReplicaStatus(r.status.Load())
	if text := r.reason.Load(); text != nil {
		why = *text
	}
	if doubt := r.distrust(); doubt != "" && s != message.Halted {
		return message.Halted, doubt
	}
	return s, why
}

// epochNumber returns the present epoch.
func (r *Replica) epochNumber() uint64 {
	if m := r.epoch.Load(); m != nil {
		return m.Number()
	}
	return r.config().Epoch
}

// isMoving reports whether an epoch has just begun. All links are made anew then, and requests wait for them.
func (r *Replica) isMoving() bool {
	return time.Since(time.Unix(0, r.moved.Load())) < r.stallTimeout()
}

// incarnation returns this replica's incarnation in the present epoch.
func (r *Replica) incarnation() uint32 {
	if m := r.epoch.Load(); m != nil {
		return m.Epoch.Incarnation(r.o.Index).Number
	}
	return incarnation
}

// stalled returns an error if a part of the replica makes no progress for too long.
func (r *Replica) stalled() error {
	now, limit := time.Now(), r.stallTimeout()
	p := r.loopState.Load()
	if p == nil {
		return nil // the event loop has not begun
	}
	if d := now.Sub(p.at); d > limit {
		return fmt.Errorf("replica %d stands still: its main loop did nothing for %s, allowed is %s; if that lasts, send the process SIGUSR2 for a list of what it waits for, and restart it", r.o.Index, round(d), limit)
	}
	if d := r.writing.age(); d > limit {
		return fmt.Errorf("the disk of replica %d hangs: a write to %s takes %s so far, allowed is %s; it cannot vote until that ends", r.o.Index, r.config().ReplicaDir(r.o.Index), round(d), limit)
	}
	if d := r.applying.age(); d > limit {
		return fmt.Errorf("the application of replica %d works on one batch for %s, allowed is %s", r.o.Index, round(d), limit)
	}
	if !p.full.IsZero() && now.Sub(p.full) > limit {
		return fmt.Errorf("replica %d waits for a checkpoint above %d for %s: too few replicas take part, or their states differ", r.o.Index, p.info.LowWatermark, round(now.Sub(p.full)))
	}
	return nil
}

func round(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) }

// voters returns the number of connected replicas whose status says that they vote, this one
// included. Faulty replicas can lie only about themselves.
func (r *Replica) voters() int {
	p := r.loopState.Load()
	if p == nil {
		return 1
	}
	n := 1
	for _, peer := range r.transport.Load().Peers() {
		if s := lastStatus(&p.info, peer.Index).Status; peer.Connected && (s == message.Normal || s == message.Changing) {
			n++
		}
	}
	return n
}

// lastStatus returns the last Status of a peer, which may have joined since info was made.
func lastStatus(info *consensus.Info, peer int) (s message.Status) {
	if peer < len(info.Peers) {
		s = info.Peers[peer]
	}
	return s
}

// stopwatch measures an operation in progress. One goroutine calls run, any may read.
type stopwatch struct{ since atomic.Int64 } // in nanoseconds after epoch, 0 if it is stopped

var epoch = time.Now()

// run starts or stops it.
func (w *stopwatch) run(yes bool) {
	var now time.Duration
	if yes {
		now = time.Since(epoch)
	}
	w.since.Store(int64(now))
}

func (w *stopwatch) age() time.Duration {
	if t := w.since.Load(); t > 0 {
		return time.Since(epoch) - time.Duration(t)
	}
	return 0
}

const (
	checkInterval  = 500 * time.Millisecond // between two checks of readiness, and of the disk
	repeatInterval = time.Minute            // between two log lines while the replica is not ready
)

// logReadiness logs when the replica stops being ready, and when it is ready again.
func (r *Replica) logReadiness(ctx context.Context) {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	var lost, logged time.Time // since when it is not ready, and when the log said so
	was := false
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		err := backend{r}.Ready()
		now := time.Now()
		switch {
		case err == nil && !lost.IsZero():
			r.log.Info("ready again", "after", round(now.Sub(lost)))
			lost, logged = time.Time{}, time.Time{}
		case err != nil && was && now.Sub(logged) >= repeatInterval:
			if lost.IsZero() {
				lost = now
			}
			logged = now
			r.log.Warn("not ready", "reason", err)
		}
		was = was || err == nil
	}
}

// lag returns how many batches this replica has not executed that a correct one has. That is
// certain up to the f+1st highest number that peers report, which f faulty ones cannot raise,
// and up to a certified checkpoint.
func lag(info *consensus.Info, self, f int) uint64 {
	reached := info.LowWatermark
	var reported []uint64
	for i := range info.Peers {
		if p := &info.Peers[i]; i != self {
			reported = append(reported, max(p.LastExecuted, p.H))
		}
	}
	slices.Sort(reported)
	if k := len(reported) - 1 - f; k >= 0 {
		reached = max(reached, reported[k])
	}
	return reached - min(reached, info.LastExecuted)
}

// windowClock adds up the time in which requests waited for a checkpoint. Only the event
// loop uses it.
type windowClock struct {
	full time.Duration
	last time.Time // of the last update
}

// update is called at every tick. The time since the last tick counts if requests wait while all
// numbers up to the high watermark are used: only a stable checkpoint can help.
func (c *windowClock) update(now time.Time, info *consensus.Info, window uint64) {
	if !c.last.IsZero() && info.Pending > 0 && info.LastCommitted >= info.LowWatermark+window {
		c.full += now.Sub(c.last)
	}
	c.last = now
}
