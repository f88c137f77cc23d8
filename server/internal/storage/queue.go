package storage

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/wal"
)

// log is the part of wal.Log that a Queue uses.
type log interface {
	Append(records []consensus.Record) error
	Release(n uint64) error
	RecycleHistory() error
	Preallocate() *wal.Preallocation
	Adopt(a *wal.Preallocation) error
	Leftover() uint64
	Close() error
}

// maxAppend is the maximum total size of the batch bodies in one append, in bytes, unless a single body is larger.
const maxAppend = 4 << 20

// Queue collects records for the log and writes them by group commit: records that arrive during one append go
// into the next, so that many iterations of the event loop share one sync. It also releases the part of the log
// that is no longer needed.
//
// A Queue has no goroutine of its own. In a replica, a Writer drives it; the simulator instead steps it
// deterministically. Its methods fall into two groups:
//
//   - Persist, After, Saved, Fetching and Made may be called from any goroutine. They update the fields guarded
//     by mu and wake the writing goroutine, and never wait for the disk.
//   - Begin, Finish, Preallocate and Released may be called only by the writing goroutine, which owns the log
//     and the fields from append onwards. Begin takes over the queued work while holding mu, and Finish does
//     the I/O without it.
//
// Records reach the log in the order in which they were queued, and WriterOptions.Durable is called for a
// PersistID only once all records up to it are durable. The log is released only as far as retention allows,
// based on records that are already durable.
type Queue struct {
	log log
	o   WriterOptions
	// wake wakes the Writer's goroutine. It does nothing if there is no Writer.
	wake func()

	mu sync.Mutex
	// records holds the records that are waiting for the next append.
	records []consensus.Record
	// k identifies the latest call to Persist.
	k consensus.PersistID
	// urgent is set if any of the waiting records must be written promptly.
	urgent bool
	// after holds the functions from After that Begin has not taken yet.
	after []later
	keep  retention
	// made is a finished spare segment that Begin has not taken yet, or nil.
	made *wal.Preallocation

	// The remaining fields belong to the writing goroutine. Begin fills append, appendK, adopt and waiting from
	// records, k, made and after.
	append   []consensus.Record // the records being written
	appendK  consensus.PersistID
	adopt    *wal.Preallocation
	waiting  []later
	released uint64
	durable  consensus.PersistID // the last PersistID passed to WriterOptions.Durable
	making   bool                // a spare segment is being created
}

// later is a function to call once the checkpoint at n is stable.
type later struct {
	n uint64
	f func()
}

// NewQueue returns a Queue for the log l. at is the position that the log had reached when it was replayed, and
// saved is the last batch in the saved state.
func NewQueue(l log, saved uint64, at consensus.Position, o WriterOptions) *Queue {
	if o.Working == nil {
		o.Working = func(bool) {}
	}
	q := &Queue{log: l, o: o, wake: func() {}, keep: newRetention(saved, at, l.Leftover())}

	// The log may lack the record of the saved state, either after a crash or if an older release saved that state.
	q.records = q.keep.Saved(nil, saved)
	return q
}

// Persist queues a copy of records under the ID k, and reports whether the queue must be written now. Records that no
// vote is waiting for are held back and written with later ones, which saves a sync for each batch.
// The queue needs no limit of its own: the core bounds it, because its votes wait for their records.
func (q *Queue) Persist(k consensus.PersistID, records []consensus.Record) (urgent bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.records = append(q.records, records...)
	q.k = k
	q.urgent = q.urgent || anyUrgent(records)

	if !q.urgent && len(q.records) < maxWaiting {
		return false
	}
	q.wake()
	return true
}

// After arranges for Finish to return f once all records queued so far are durable and the checkpoint at n is
// stable. If n is 0, f waits only for the records.
func (q *Queue) After(n uint64, f func()) {
	q.mu.Lock()
	q.after = append(q.after, later{n: n, f: f})
	q.mu.Unlock()
	q.wake()
}

// Saved tells the queue that the state after batch n is on disk.
func (q *Queue) Saved(n uint64) {
	q.mu.Lock()
	q.records = q.keep.Saved(q.records, n)
	q.mu.Unlock()
	q.wake()
}

// Fetching tells the queue that the state of the stable checkpoint n is being fetched from other replicas. That state
// will replace the one on disk, so the log up to n is not needed, unless this replica has voted for checkpoint n or a
// later one. The replica does not vote for any checkpoint until it has saved a state at or above n.
func (q *Queue) Fetching(n uint64) {
	q.mu.Lock()
	q.keep.fetched = max(q.keep.fetched, n)
	q.mu.Unlock()
	q.wake()
}

// Begin takes the waiting records for the next append. It must be followed by Finish.
func (q *Queue) Begin() {
	q.mu.Lock()
	defer q.mu.Unlock()

	// The two slices swap roles, so that Persist can fill one while the other is being written.
	q.append, q.records = q.records, q.append[:0]
	q.appendK = q.k
	q.urgent = false

	q.waiting = append(q.waiting, q.after...)
	q.after = nil
	q.adopt = q.made
	q.made = nil
}

// Finish writes the records that Begin took, and releases the part of the log that is no longer needed. It
// returns the functions passed to After that are now ready to be called. After an error, the contents of the
// disk are unknown, and the replica must send no more votes.
func (q *Queue) Finish() (ready []func(), err error) {
	defer q.o.Working(false)
	if err := q.write(); err != nil {
		return nil, fmt.Errorf("write-ahead log: %w", err)
	}

	// The slice is reused, and would otherwise keep the bodies of its batches in memory.
	clear(q.append)

	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = slices.DeleteFunc(q.waiting, func(x later) bool {
		if x.n > q.keep.stable {
			return false
		}
		ready = append(ready, x.f)
		return true
	})
	return ready, nil
}

// write does the I/O of Finish.
func (q *Queue) write() error {
	for rest := q.append; len(rest) > 0; {
		n := recordsPerAppend(rest)
		q.o.Working(true)
		began := time.Now()
		if err := q.log.Append(rest[:n]); err != nil {
			return err
		}
		q.o.Synced(time.Since(began))
		rest = rest[n:]
	}

	// This append may contain no records from the core, in which case there is nothing to report.
	if q.appendK > q.durable {
		q.durable = q.appendK
		q.o.Durable(q.appendK)
	}

	// The rest is housekeeping. It comes after the report, so that the waiting votes are not held up by its syncs.
	q.mu.Lock()
	q.keep.Durable(q.append)
	floor := q.keep.Floor()
	q.mu.Unlock()
	if floor > q.released {
		q.released = floor
		q.o.Working(true)
		if err := q.log.Release(floor); err != nil {
			return err
		}
	}

	if err := q.log.RecycleHistory(); err != nil {
		return err
	}

	if q.adopt == nil {
		return nil
	}
	q.making = false
	return q.log.Adopt(q.adopt)
}

// Preallocate returns a task that creates the log's next segment, or nil if none is needed. Creating a segment
// takes as long as hundreds of appends, so the caller runs the task on another goroutine and then calls Made.
func (q *Queue) Preallocate() *wal.Preallocation {
	if q.making {
		return nil
	}

	task := q.log.Preallocate()
	q.making = task != nil
	return task
}

// Made hands back a finished task from Preallocate. The next append adds its segment to the log.
func (q *Queue) Made(a *wal.Preallocation) {
	q.mu.Lock()
	q.made = a
	q.mu.Unlock()
	q.wake()
}

// Released returns the sequence number up to which the log has been released.
func (q *Queue) Released() uint64 { return q.released }

// recordsPerAppend returns how many of the leading records fit in one append.
func recordsPerAppend(records []consensus.Record) int {
	bytes := 0
	for i := range records {
		if b := records[i].Batch; b != nil {
			bytes += len(b.Body)
			if bytes > maxAppend && i > 0 {
				return i
			}
		}
	}
	return len(records)
}
