package storage

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/server/consensus"
)

// WriterOptions are the callbacks of a Writer. They are called from its goroutine.
type WriterOptions struct {
	Durable func(consensus.PersistID) // all records up to this batch are durable
	Failed  func(error)               // the disk failed: no vote may be sent any more
	Synced  func(took time.Duration)  // an append
	Working func(yes bool)            // a disk operation begins, or the last one has ended; may be nil
}

// Writer is a Queue with a goroutine, which writes what is queued and calls the functions of After, each
// in a goroutine of its own.
type Writer struct {
	*Queue
	bell   chan struct{}
	done   chan struct{}
	closed atomic.Bool
	helper sync.WaitGroup
}

// NewWriter starts a Writer for a log. See NewQueue.
func NewWriter(l log, saved uint64, at consensus.Position, o WriterOptions) *Writer {
	w := &Writer{Queue: NewQueue(l, saved, at, o), bell: make(chan struct{}, 1), done: make(chan struct{})}
	w.wake = w.notify
	go w.run()
	return w
}

// Close writes the waiting records and closes the log. It drops the functions of After that still wait.
func (w *Writer) Close() {
	w.closed.Store(true)
	w.notify()
	<-w.done
}

func (w *Writer) notify() {
	select {
	case w.bell <- struct{}{}:
	default:
	}
}

// yieldToSenders lets queued messages leave before a sync blocks the only thread that runs Go code.
// Otherwise the backups would begin their sync of a proposal after the primary's, not beside it.
func yieldToSenders() {
	const turns = 3 // a link's sender, gRPC's writer, and that again after its own yield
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
		closed := w.closed.Load() // loaded first, so that Begin takes all records that came before Close
		w.Begin()
		ready, err := w.Finish()
		if err != nil {
			w.o.Failed(err)
			w.helper.Wait()
			_ = w.log.Close() // Failed got the first error
			return
		}
		for _, f := range ready {
			go f()
		}
		if closed {
			w.helper.Wait()
			if err := w.log.Close(); err != nil {
				w.o.Failed(err)
			}
			return
		}
		if a := w.Preallocate(); a != nil {
			w.helper.Go(func() {
				a.Make()
				w.Made(a)
			})
		}
	}
}
