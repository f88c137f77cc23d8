package offline

import (
	"slices"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/seals"
)

// This file records what a seal has left unchanged, so that the next epoch can tell which feeds may continue.

// mayHaveChanged reports whether there is a sign that the application has been replaced, or is not deterministic.
func (f *finisher) mayHaveChanged() bool {
	return f.report.ChangedAt != 0 || (f.o.Replay && !f.runsBuiltin())
}

// kept returns the batch up to which followers have seen the same results and events as the sealed state has.
func (f *finisher) kept() uint64 {
	// Even if the replay matches this host's answers, other replicas may have shown different ones, or have got further.
	if f.mayHaveChanged() {
		return f.reproduced
	}
	return f.report.Executed
}

// noteSeal records the seal in the state and in the new directory. last is the last batch of the sealed state.
func (f *finisher) noteSeal(dir string, last uint64) error {
	next := f.o.Config
	own := f.earlierSeals()
	seal := seals.Seal{Era: feed.EraOf(next.ClusterID, next.Epoch), Last: last, Kept: f.kept()}

	switch {
	case next.RulesVersion >= rules.SealsSince:
		f.engine.ListSeal(next.Epoch, last)
		own = append(own, seal)
	case f.mayHaveChanged():
		// Under these rules, only the hosts that have sealed know of the change. A quorum must still agree on the
		// current position, so the last batch, which is a null batch, keeps its era.
		seal.Last--
		own = append(own, seal)
	}

	if len(own) == 0 {
		return nil
	}
	return seals.Write(dir, own)
}

// earlierSeals returns this host's notes of the seals in the state's past, which the new directory must keep.
func (f *finisher) earlierSeals() []seals.Seal {
	dir, known := f.ownDir()
	if !known {
		return nil
	}

	// If the state ends before a seal did, it will use that seal's batch numbers again, and the note would misdescribe
	// them.
	isBeyondState := func(s seals.Seal) bool { return s.Last > f.report.Executed }
	return slices.DeleteFunc(seals.Read(dir), isBeyondState)
}

// ownDir returns this host's own data directory, and reports whether the caller has named it. That is never a copy,
// because a lender could have written any notes into that.
func (f *finisher) ownDir() (dir string, known bool) {
	if f.copied {
		return f.o.Live, f.o.Live != ""
	}
	return f.o.Dir, true
}
