package offline

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// A Sealing is a seal, together with what "pbftd recover" knows about its host. Unlike SealOptions, it is not public.
type Sealing struct {
	SealOptions

	// Live is the host's live data directory, which need not exist. Any other Dir is a copy, whatever owner it claims. If
	// Live is empty, Borrowed says whether Dir is a copy.
	Live string
	// ChooseEpoch returns the epoch to begin, given the end of the log and the cluster's latest encoded settings. If it is
	// nil, that is the epoch after the log's.
	ChooseEpoch func(end End, settings []byte) (uint64, error)
	// AcceptLoss allows a log that is damaged, and a copy whose state cannot be verified.
	AcceptLoss bool
	// Proposal takes the place of a Rollback that is zero, if the seal cannot show that it is complete.
	Proposal time.Time
	// Bar holds the public keys that a rollback bars.
	Bar []string

	// refuseLoss is for callers that have no later step at which a loss would be refused, as "recover finish" does.
	refuseLoss bool
}

// Seal is like the function Seal, but also returns the tail of the log, including any batches that the state lacks.
func (o Sealing) Seal() (*Sealed, *Tail, error) {
	f := &finisher{o: &o}
	s, err := f.seal()
	return s, f.tail, err
}

// isCopy reports whether Dir, which claims to belong to the given replica, has come from somebody else.
func (o *Sealing) isCopy(owner int) bool {
	if o.Live == "" {
		return o.Borrowed
	}
	return !SameDirectory(o.Dir, o.Live) || (o.Borrowed && owner != o.Index)
}

func (f *finisher) seal() (s *Sealed, err error) {
	o := f.o
	f.old, err = storage.Inspect(o.Dir, execution.Expendable)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.old.Close()) }()

	f.copied = o.isCopy(f.old.Replica)
	o.Borrowed = o.Borrowed || f.copied
	if err := checkNextEpoch(f.old, &o.SealOptions); err != nil {
		return nil, err
	}
	if o.StateMachine, err = apps.Choose(o.StateMachine, f.old.Config.StateMachine); err != nil {
		return nil, err
	}

	dir, err := o.Config.LocateData(o.Index)
	if err != nil {
		return nil, err
	}
	if err := checkAbsent(dir); err != nil {
		return nil, err
	}

	work := dir + ".new"
	f.report = &Sealed{Dir: dir}
	if err := f.build(work); err != nil {
		return nil, errors.Join(err, os.RemoveAll(work))
	}

	if err := os.Rename(work, dir); err != nil {
		return f.report, err
	}
	return f.report, file.OS().SyncDir(filepath.Dir(work))
}

// build creates the next epoch's data in a working directory, and votes for it.
func (f *finisher) build(work string) error {
	if err := os.RemoveAll(work); err != nil { // A failed attempt may have left it behind.
		return err
	}

	// No file of a copy ever reaches the new directory.
	if !f.copied {
		if err := storage.CopyState(f.o.Dir, work); err != nil {
			return err
		}
	}
	if err := f.run(work); err != nil {
		return err
	}

	if expiry := expiryIn(f.engine, f.timeUS, f.o.Config); expiry.Warnings != nil {
		f.report.expiry = &expiry
		for _, warning := range expiry.Warnings {
			f.warn("%s", warning)
		}
	}

	// The vote loads the state again, and there may be no room for two copies.
	f.engine = nil
	return f.founder.voteFor(work, f.o.StateMachine, f.report)
}
