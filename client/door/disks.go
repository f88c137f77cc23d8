package door

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/base/wait"
)

// diskInterval is the time between two questions about the disks, unless callers are waiting for room.
const diskInterval = time.Second

// A DiskWatch follows whether the replicas refuse writes for lack of disk space. The Go client would wait for room, but
// a proxy's callers should hear the reason at once. It is safe for concurrent use.
//
// The proxy asks in advance, instead of counting the refusals of each write, because it can then refuse without having
// sent anything. A faulty replica could keep a write that it has refused, and have it ordered after the caller's retry.
type DiskWatch struct {
	life     context.Context //nolint:containedctx // it is the parent of each period's context
	refusing atomic.Bool
	period   atomic.Pointer[context.Context]
	end      context.CancelCauseFunc // end ends the current period. Only Run calls it.
}

// NewDiskWatch returns a watch that lasts as long as life.
func NewDiskWatch(life context.Context) *DiskWatch {
	w := &DiskWatch{life: life}
	w.beginPeriod()
	return w
}

func (w *DiskWatch) beginPeriod() {
	period, end := context.WithCancelCause(w.life)
	w.period.Store(&period)
	w.end = end
}

// Run keeps w current until its life ends.
func (w *DiskWatch) Run(key *Keeper, log *slog.Logger) {
	for {
		refusing := private.Of(key.Client()).Refuses(w.life, api.DiskService)
		if w.life.Err() != nil {
			return
		}

		switch wasRefusing := w.refusing.Load(); {
		case refusing && !wasRefusing:
			w.refuse(log)
		case wasRefusing && !refusing:
			w.beginPeriod()
			w.refusing.Store(false)
			log.Info("the cluster accepts writes again")
		}

		pause := diskInterval
		if refusing {
			pause /= 5
		}
		wait.Sleep(w.life, pause)
	}
}

func (w *DiskWatch) refuse(log *slog.Logger) {
	w.refusing.Store(true)
	log.Warn("writes are refused", "reason", api.ErrLowDisks)

	// The writes that the replicas have admitted are still ordered, and get the time to finish.
	end := w.end
	time.AfterFunc(diskInterval, func() { end(api.ErrLowDisks) })
}

// Err returns api.ErrLowDisks while the cluster refuses writes, and otherwise nil.
func (w *DiskWatch) Err() error {
	if w.refusing.Load() {
		return api.ErrLowDisks
	}
	return nil
}

// WhileAccepted returns a context for writes, which ends shortly after the cluster has begun to refuse them. Its cause
// is then api.ErrLowDisks.
func (w *DiskWatch) WhileAccepted() context.Context { return *w.period.Load() }
