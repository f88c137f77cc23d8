package replica

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// A full disk halts its replica, and identical replicas fill their disks at the same time. Each replica therefore
// watches its own free space, and refuses new requests while there is still room for everything that it must write
// anyway. It also tells its core, which tells the peers. If the running replicas that still have room cannot form
// a quorum, the timers are suspended, and those replicas refuse writes too, since the others would have to record them.

// spaceCheck is the result of one check of the free space.
type spaceCheck struct {
	storage.Space
	low error // low is the reason for refusing requests, or nil if they are accepted.
}

// diskSpace holds what the replica knows about its free disk space.
type diskSpace struct {
	last atomic.Pointer[spaceCheck] // last is the latest check, or nil before the first one.

	// The remaining fields belong to shouldStepDown.

	// committed is the last batch that had been committed at the time of the previous check.
	committed uint64
	// rose is the time of the last check that found newly committed batches.
	rose time.Time
	// busy is the time since which this replica, as primary, has kept committing batches, without a long pause, although
	// it is low on disk space. It is zero if that is not the case.
	busy time.Time
}

// watchDiskSpace periodically checks the data directory and its free space, and syncs the answer log.
func (r *Replica) watchDiskSpace(ctx context.Context) {
	if r.disk == nil {
		return
	}

	toWrite := 0
	wait.Every(ctx, checkInterval, func() {
		r.disk.checkPresence()

		// If the executor is too busy to answer, the previous value is close enough.
		limited, cancel := context.WithTimeout(ctx, checkInterval)
		if n, err := inspectExecutor(limited, r.exec, r.disk.bytesToWrite); err == nil {
			toWrite = n
		}
		cancel()

		// Syncing the answer log here keeps that sync off the path of requests.
		if err := r.disk.past.answers.Sync(); err != nil {
			r.diskFailed(err)
		}

		// An error needs no report, because the next write will fail too.
		space, err := r.disk.store.Space(toWrite)
		if testhook.IsDiskFull(r.disk.dir) {
			space.Free = 0
		}
		if err == nil {
			r.updateSpace(space)
			report := consensus.Input{Kind: consensus.InDiskSpace, LowDisk: r.checkSpace() != nil}
			r.inbox.put(driver.Item{From: driver.FromSelf, Input: report})
		}

		if r.shouldStepDown(time.Now()) {
			r.log.Warn("this replica is stepping down as primary, because its disk is low "+
				"and the others are still accepting requests", "view", r.view.Load())
			r.inbox.put(driver.Item{From: driver.FromSelf, Input: consensus.Input{Kind: consensus.InDrain}})
		}
	})
}

// bytesToWrite returns the number of bytes that the replica may have to write even if it accepts no more requests: the
// application's state at the next save, and the effects at shutdown. It runs on the executor.
func (d *disk) bytesToWrite(e *execution.Engine) int {
	return e.StateBytes() + d.past.app.FileSize()
}

// updateSpace decides whether requests are accepted. Once they are being refused, the threshold for accepting them
// again is an eighth higher, so that the decision does not flap.
func (r *Replica) updateSpace(space storage.Space) {
	wasLow := r.checkSpace()
	if wasLow != nil {
		space.Required += space.Required / 8
	}

	check := &spaceCheck{Space: space}
	if space.Free < space.Required {
		remedy := "restart it with a smaller history_keep"
		if r.config().KeepsAllEntries() {
			remedy = "enlarge the file system"
		}
		reason := fmt.Sprintf("the disk of replica %d is low: the file system of %s has %d MiB free, "+
			"but the replica needs %d MiB before it accepts new requests; free some space there, or %s",
			r.o.Index, r.disk.dir, space.Free>>20, (space.Required+1<<20-1)>>20, remedy)
		check.low = api.LowDisk{Reason: reason}
	}
	r.space.last.Store(check)

	switch {
	case wasLow != nil && check.low == nil:
		r.log.Info("the disk has room again, so requests are accepted",
			"free_bytes", space.Free, "least_bytes", space.Required)
	case wasLow == nil && check.low != nil:
		r.log.Warn("requests are refused", "reason", check.low, "free_bytes", space.Free, "least_bytes", space.Required)
	}
}

// checkSpace returns an error while the disk is too full for new requests.
func (r *Replica) checkSpace() error { return r.lastSpace().low }

// checkDisks is like checkSpace, but also returns an error while too few voters have room to form a quorum.
func (r *Replica) checkDisks() error {
	if err := r.checkSpace(); err != nil {
		return err
	}
	if r.refusesWrites() {
		return api.ErrLowDisks
	}
	return nil
}

// refusesWrites reports whether the core's rule for low disks applied at the latest tick.
func (r *Replica) refusesWrites() bool {
	p := r.loopState.Load()
	return p != nil && p.info.WritesRefused
}

// logLowDisks logs when this replica begins or ceases to refuse writes because of the voters' disks.
func (r *Replica) logLowDisks(before, now *consensus.Info) {
	switch was, is := before.WritesRefused, now.WritesRefused; {
	case is && !was:
		r.log.Warn("writes are refused, because too many replicas are low on disk space or down",
			"low", indexesIn(now.LowDisks))
	case was && !is:
		r.log.Info("enough replicas have disk space again")
	}
}

// lastSpace returns the result of the latest check, or the zero value before the first one.
func (r *Replica) lastSpace() (c spaceCheck) {
	if p := r.space.last.Load(); p != nil {
		c = *p
	}
	return c
}

const (
	// stepDownAfter is how long a primary that is low on disk space keeps committing batches before it starts a view
	// change. By then, any other replica that is low on space is refusing its clients too. The primary's own clients
	// wait meanwhile, so the time is just above maxPause. It lies between two checks, so that jitter cannot add a check.
	stepDownAfter = maxPause + checkInterval/2
	// maxPause is the longest gap between those batches that does not reset the clock. It allows for refused clients,
	// which turn to all replicas after a second.
	maxPause = 2 * time.Second
)

// shouldStepDown reports whether this replica should give up being the primary, because it is low on disk space and the
// others keep relaying requests to it. It then continues as a backup for as long as it has space.
func (r *Replica) shouldStepDown(now time.Time) bool {
	published := r.loopState.Load()
	if published == nil {
		return false
	}

	space := &r.space
	progressed := published.info.LastCommitted > space.committed
	space.committed = published.info.LastCommitted
	if progressed {
		space.rose = now
	}

	// If all replicas refuse writes, only administrators and readers cause batches, and another primary would not help.
	leadsWhileLow := r.checkSpace() != nil && r.leads() && !published.info.WritesRefused
	since(&space.busy, now, leadsWhileLow && now.Sub(space.rose) <= maxPause)
	if !progressed || space.busy.IsZero() || now.Sub(space.busy) < stepDownAfter {
		return false
	}

	space.busy = time.Time{}
	return true
}
