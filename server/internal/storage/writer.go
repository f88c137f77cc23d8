package storage

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// WriterOptions are the callbacks of a Writer. They are called from its goroutine.
type WriterOptions struct {
	// Durable is called once all records up to and including the given PersistID are durable.
	Durable func(consensus.PersistID)
	// Failed is called if the disk fails. The replica must then send no more votes.
	Failed func(error)
	// Synced is called after each append, with the time that it took.
	Synced func(took time.Duration)
	// Working is called with true when a disk operation begins, and with false when the last one has ended. It may
	// be nil.
	Working func(yes bool)
}

// Writer drives a Queue with a goroutine that writes whatever is queued. It runs each function passed to After
// in a goroutine of its own.
type Writer struct {
	*Queue
	bell   wait.Bell
	done   chan struct{}
	closed atomic.Bool
	helper sync.WaitGroup
}

// NewWriter starts a Writer for a log. The arguments are those of NewQueue.
func NewWriter(l log, saved uint64, at consensus.Position, o WriterOptions) *Writer {
	w := &Writer{Queue: NewQueue(l, saved, at, o), bell: wait.NewBell(), done: make(chan struct{})}
	w.wake = w.bell.Ring
	go w.run()
	return w
}

// Close writes the queued records and closes the log. Functions passed to After that are not ready by then are
// never called.
func (w *Writer) Close() {
	w.closed.Store(true)
	w.bell.Ring()
	<-w.done
}

// yieldToSenders lets queued messages go out before a sync blocks the only thread that runs Go code. Otherwise
// the backups would sync a proposal after the primary does, rather than in parallel with it.
func yieldToSenders() {
	// Yield once for the link's sender and twice for gRPC's writer, which itself yields once.
	const turns = 3
	if runtime.GOMAXPROCS(0) == 1 {
		for range turns {
			runtime.Gosched()
		}
	}
}

func (w *Writer) run() {
	defer close(w.done)

	for range w.bell {
		yieldToSenders()

		// The flag is read before Begin, so that the last round takes every record that was queued before Close.
		closed := w.closed.Load()
		w.Begin()
		ready, err := w.Finish()
		if err != nil {
			w.o.Failed(err)
			w.helper.Wait()
			_ = w.log.Close() // The first error has already been passed to Failed.
			return
		}

		for _, f := range ready {
			go f()
		}

		if closed {
			// A spare segment may still be in the making, and nothing may write to the directory once Close has
			// returned.
			w.helper.Wait()
			if err := w.log.Close(); err != nil {
				w.o.Failed(err)
			}
			return
		}

		if task := w.Preallocate(); task != nil {
			w.helper.Go(func() {
				task.Make()
				w.Made(task)
			})
		}
	}
}
