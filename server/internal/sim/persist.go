package sim

import (
	"time"

	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/internal/storage/wal"
)

// logWriter writes to a replica's disk, and is reset at each start. A storage.Queue decides which records
// share an append and what must wait for it. The seed decides how long each append takes.
type logWriter struct {
	queue *storage.Queue

	busy      bool // busy means that an append is in progress.
	wanted    bool // wanted means that another append must follow the current one.
	immediate bool // immediate means that the current append takes no time.
	durable   consensus.PersistID

	newSegment *wal.Preallocation     // newSegment is the segment that is being created, or nil.
	saving     *execution.PendingSave // saving is the state that is being written, or nil.
}

func (d *disk) newQueue(saved uint64, at consensus.Position) {
	d.queue = storage.NewQueue(d.log, saved, at, storage.WriterOptions{
		Durable: func(k consensus.PersistID) {
			if d.immediate {
				d.durable = k
			} else {
				d.h.enqueueInput(consensus.Input{Kind: consensus.InDurable, K: k})
			}
		},
		Synced: func(time.Duration) { d.h.w.cover.add("log syncs") },
	})
}

// persist queues records. If they become durable immediately, it returns the id of the last durable batch of
// records. Otherwise it returns zero.
func (d *disk) persist(k consensus.PersistID, records []consensus.Record) consensus.PersistID {
	h := d.h
	urgent := d.queue.Persist(k, records)
	d.immediate = urgent && h.w.plan.Disk == 0 && h.diskSlowdown == 1 && !d.busy
	d.durable = 0
	if d.immediate {
		d.beginAppend()
	}
	switch {
	case h.failpoint() || !urgent:
	case d.immediate:
		d.finishAppend()
	default:
		d.scheduleAppend()
	}
	d.immediate = false
	return d.durable
}

// scheduleAppend begins an append now, or as soon as the current one has finished.
func (d *disk) scheduleAppend() {
	if d.busy {
		d.wanted = true
		return
	}
	d.beginAppend()
	d.h.later(d.latency(), d.finishAppend)
}

// latency draws the duration of one operation.
func (d *disk) latency() int64 {
	slow := d.h.diskSlowdown
	return d.h.w.plan.leastSync + d.h.w.randomDelay(d.h.w.plan.Disk*d.h.slowdown*slow+(slow-1)*slowDiskDelay)
}

// slowDiskDelay is the delay, in microseconds, that a slow disk adds for each step of its slowdown factor.
// Without it, a disk with no latency could not be slowed down.
const slowDiskDelay = 500

func (d *disk) beginAppend() {
	d.busy = true
	d.wanted = false
	d.queue.Begin()
}

func (d *disk) finishAppend() {
	ready, err := d.queue.Finish()
	if d.h.down {
		return // power failed while the queue reported what is durable
	}
	if err != nil {
		d.durable = 0
		d.h.handleDiskError(err)
		return
	}
	d.busy = false
	for _, f := range ready {
		f()
	}
	if a := d.queue.Preallocate(); a != nil {
		d.newSegment = a
		d.h.later(d.latency(), func() {
			a.Make()
			d.newSegment = nil
			d.queue.Made(a)
			d.scheduleAppend()
		})
	}
	if d.wanted {
		d.scheduleAppend()
	}
}

// awaitState tells the log that the state at n is being fetched from other replicas.
func (d *disk) awaitState(n uint64) {
	d.queue.Fetching(n)
	d.scheduleAppend()
}

// Save writes a state that the engine has gathered.
func (h *host) Save(p *execution.PendingSave) {
	if h.down {
		return
	}
	n := p.N()
	if p.Urgent() {
		n = 0
	}
	h.disk.queue.After(n, func() { h.disk.beginSave(p) })
	h.disk.scheduleAppend()
}

// beginSave starts writing a state, once any save in progress has finished.
func (d *disk) beginSave(p *execution.PendingSave) {
	if d.saving != nil {
		d.h.later(d.latency()+1, func() { d.beginSave(p) })
		return
	}
	d.saving = p
	d.h.later(d.latency(), func() { d.commitSave(p) })
}

// commitSave makes a written state durable, and reports it to the engine.
func (d *disk) commitSave(p *execution.PendingSave) {
	h := d.h
	if h.power.inSave {
		h.crash()
		return
	}
	d.saving = nil
	if err := p.Commit(); err != nil {
		h.handleDiskError(err)
		return
	}
	h.w.cover.add("states saved")
	if p.HasState() {
		h.w.check.saved(h, p.N())
	} else if p.N() < h.w.check.replicas[h.id].saved {
		h.w.cover.add("saves of pieces behind the state on disk")
	}
	h.enqueueFunc(func() {
		h.engine.Saved(p)
		d.queue.Saved(h.engine.SavedN())
		d.scheduleAppend()
	})
}
