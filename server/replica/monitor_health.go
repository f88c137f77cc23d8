package replica

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// minStallTimeout is the lower bound of stallTimeout. It is longer than a normal view change or a pause on a busy
// machine.
const minStallTimeout = time.Second

// stallTimeout returns how long a part of the replica may go without progress before the replica reports that it is not
// ready. The others would replace a primary after the same time.
func (r *Replica) stallTimeout() time.Duration {
	return max(r.config().ViewChangeTimeout, minStallTimeout)
}

// loopState is the snapshot that the event loop publishes at every tick. It remains readable if the event loop hangs.
type loopState struct {
	at       time.Time
	info     consensus.Info
	changing time.Time // changing is when the current view change began, or zero if there is none.
	full     time.Time // full is when the window became full, or zero if it is not full.
	pursuit  pursuit
}

// publish stores a new loopState. Only the event loop calls it.
func (r *Replica) publish(now time.Time, info *consensus.Info) {
	window := uint64(r.config().Window())
	r.window.update(now, info, window)
	r.trace.Tick(r.tracePosition(info))

	// Other goroutines may still be reading the previous snapshot, so it is replaced rather than updated.
	next := &loopState{at: now, info: *info}
	if last := r.loopState.Load(); last != nil {
		next.changing = last.changing
		next.full = last.full
		next.pursuit = last.pursuit
		r.logLowDisks(&last.info, info)
	}

	next.pursuit.update(now, r.stallTimeout(), info, r.lagBehindMembers(*info))
	since(&next.changing, now, info.Status == message.Changing)
	since(&next.full, now, info.LastCommitted >= info.LowWatermark+window)
	r.loopState.Store(next)
	r.sampleWaits(next)
}

// since keeps track, in *t, of when a condition began to hold. *t is zero while the condition does not hold.
func since(t *time.Time, now time.Time, holds bool) {
	switch {
	case !holds:
		*t = time.Time{}
	case t.IsZero():
		*t = now
	}
}

// effectiveStatus returns the status that clients and operators see, and the reason for it. A replica whose state may
// be wrong still votes on the order of batches, but it serves nothing, so it is reported as halted.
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

// epochNumber returns the number of the current epoch.
func (r *Replica) epochNumber() uint64 {
	if m := r.epoch.Load(); m != nil {
		return m.Number()
	}
	return r.config().Epoch
}

// isMoving reports whether an epoch has just begun. All links are re-established at that point, and requests wait for
// them instead of being refused.
func (r *Replica) isMoving() bool {
	return time.Since(time.Unix(0, r.moved.Load())) < r.stallTimeout()
}

// incarnation returns this replica's incarnation in the current epoch.
func (r *Replica) incarnation() uint32 {
	if m := r.epoch.Load(); m != nil {
		return m.Epoch.Incarnation(r.o.Index).Number
	}
	return message.FirstIncarnation
}

// stalled returns an error if some part of the replica has made no progress for too long.
func (r *Replica) stalled() error {
	now := time.Now()
	limit := r.stallTimeout()
	published := r.loopState.Load()
	if published == nil {
		return nil // the event loop has not started yet
	}

	idle := now.Sub(published.at)
	writing := r.writing.age()
	applying := r.applying.age()
	if idle > limit {
		return fmt.Errorf("the event loop of replica %d has made no progress for %s (the limit is %s); if this continues, "+
			"send the process SIGUSR2 to log its stack traces, and then restart it",
			r.o.Index, round(idle), limit)
	}
	if writing > limit {
		return fmt.Errorf("the disk of replica %d is not responding: a write to %s has been running for %s "+
			"(the limit is %s), and the replica cannot vote until it finishes",
			r.o.Index, r.config().ReplicaDir(r.o.Index), round(writing), limit)
	}
	if applying > limit {
		return fmt.Errorf("the application of replica %d has been executing a single batch for %s (the limit is %s)",
			r.o.Index, round(applying), limit)
	}
	if !published.full.IsZero() && now.Sub(published.full) > limit {
		return fmt.Errorf("replica %d has been waiting for a checkpoint after batch %d for %s; either too few replicas are "+
			"voting, or their states differ", r.o.Index, published.info.LowWatermark, round(now.Sub(published.full)))
	}

	// The causes above are noticed sooner, and say more. This check of the outcome covers all others.
	if info := &published.info; info.StalledFor > 0 {
		return fmt.Errorf("replica %d has executed nothing for %s, although work is waiting (executed: %d, "+
			"committed: %d, pending requests: %d); see docs/troubleshooting.md#nothing-is-executed",
			r.o.Index, round(time.Duration(info.StalledFor)*tick), info.LastExecuted, info.LastCommitted, info.Pending)
	}
	return nil
}

func round(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) }

// voters returns the number of connected members, including this one, whose status says that they vote. A faulty
// replica can lie only about itself.
func (r *Replica) voters() int {
	p := r.loopState.Load()
	if p == nil {
		return 1
	}

	n := 1
	for _, peer := range r.transport.Load().Peers() {
		s := lastStatus(&p.info, peer.Index).Status
		votes := s == message.Normal || s == message.Changing
		if votes && peer.Connected && slices.Contains(r.members(), peer.Index) {
			n++
		}
	}
	return n
}

// lastStatus returns the latest Status message from a peer, or the zero value if the peer joined after info was taken.
func lastStatus(info *consensus.Info, peer int) (s message.Status) {
	if peer < len(info.Peers) {
		s = info.Peers[peer]
	}
	return s
}

// A stopwatch times an operation that is in progress. One goroutine calls run, and any goroutine may call age.
type stopwatch struct {
	since atomic.Int64 // since is the start time, in nanoseconds after epoch, or 0 if the stopwatch is not running.
}

// epoch is the origin of all stopwatches. It is unrelated to the cluster's epochs.
var epoch = time.Now()

// run starts the stopwatch if yes is true, and stops it otherwise.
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
	// checkInterval is the time between checks of readiness and of disk space.
	checkInterval = 500 * time.Millisecond
	// repeatInterval is the time between log lines while the replica is not ready.
	repeatInterval = time.Minute
)

// logReadiness logs when the replica stops being ready, and when it is ready again. Restarts and changes of members
// interrupt readiness briefly, so it warns only if the interruption lasts, or if a part of this replica has stalled.
func (r *Replica) logReadiness(ctx context.Context) {
	var lost, warned time.Time // when readiness was lost, and when the last warning was logged
	var grace wait.Grace
	wasReady := false

	for wait.Sleep(ctx, checkInterval) {
		err := served{r}.Ready()
		now := time.Now()
		if err == nil {
			if !lost.IsZero() {
				r.log.Info("ready again", "after", round(now.Sub(lost)))
			}
			wasReady = true
			lost = time.Time{}
			warned = time.Time{}
			continue
		}

		// A start may take any time, but a learner cannot get its vote unless the others form a quorum.
		stranded := r.status.Load() == uint32(message.Learner) && r.voters() <= r.quorum()
		if !wasReady && !stranded {
			continue
		}

		_, graceIsOver := grace.Note(now)
		stall := r.stalled()
		if (graceIsOver || stall != nil) && now.Sub(warned) >= repeatInterval {
			warned = now
			r.log.Warn("not ready", "reason", cmp.Or(stall, err))
		} else if lost.IsZero() {
			r.log.Info("not ready", "reason", err)
		}
		since(&lost, now, true)
	}
}

// lag returns a lower bound on the number of batches by which this replica trails a correct one. It relies only on the
// stable checkpoint and on the (f+1)th highest number that peers report, which f faulty peers cannot inflate.
func lag(info *consensus.Info, self, f int) uint64 {
	reached := info.LowWatermark
	var reported []uint64
	for i := range info.Peers {
		if i != self {
			p := &info.Peers[i]

			// A correct peer's low watermark is a stable checkpoint, so some correct replica has executed that far.
			reported = append(reported, max(p.LastExecuted, p.H))
		}
	}

	slices.Sort(reported)
	if k := len(reported) - 1 - f; k >= 0 {
		reached = max(reached, reported[k])
	}
	return reached - min(reached, info.LastExecuted)
}

// lagBehindMembers is like lag, but ignores replicas that have yet to join, since any number of them may be faulty.
func (r *Replica) lagBehindMembers(info consensus.Info) uint64 {
	members := r.members()
	peers := make([]message.Status, len(info.Peers))
	for i := range peers {
		if slices.Contains(members, i) {
			peers[i] = info.Peers[i]
		}
	}

	info.Peers = peers
	return lag(&info, r.o.Index, protocol.MaxFaulty(len(members)))
}

// A pursuit decides whether a replica has caught up. Under load, the others may always be a little ahead, so it is
// enough to reach, within a time limit, the batch that they had reached.
type pursuit struct {
	goal   uint64
	due    time.Time
	behind bool
}

func (p *pursuit) update(now time.Time, limit time.Duration, info *consensus.Info, lag uint64) {
	// A new round begins when the goal has been reached or its time is up. The verdict stands until that round ends.
	late := now.After(p.due)
	if late || lag == 0 || info.LastExecuted >= p.goal {
		*p = pursuit{goal: info.LastExecuted + lag, due: now.Add(limit), behind: late && lag > 0}
	}

	if info.Status == message.Starting || info.Status == message.Learner {
		p.due = time.Time{} // The goal means nothing until the replica has heard from a quorum.
	}
}

// windowClock accumulates the time that requests have spent waiting for a checkpoint. Only the event loop uses it.
type windowClock struct {
	full time.Duration
	last time.Time // last is the time of the previous update.
}

// update is called at every tick. It counts the time since the previous tick if requests are waiting while all sequence
// numbers up to the high watermark are in use, because only a stable checkpoint can then unblock them.
func (c *windowClock) update(now time.Time, info *consensus.Info, window uint64) {
	windowIsFull := info.LastCommitted >= info.LowWatermark+window
	if !c.last.IsZero() && info.Pending > 0 && windowIsFull {
		c.full += now.Sub(c.last)
	}
	c.last = now
}
