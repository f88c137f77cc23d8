package offline

import (
	"slices"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/replica/seals"
	"github.com/pbft-go/pbft/server/execution"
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
		execution.ListSeal(f.engine, next.Epoch, last)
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

// earlierSeals returns what this host has noted about the seals in the state's past. It takes nothing from a copy.
func (f *finisher) earlierSeals() []seals.Seal {
	dir := f.o.Dir
	if f.copied {
		dir = f.o.Live
	}
	if dir == "" {
		return nil
	}
	return slices.DeleteFunc(seals.Read(dir), func(s seals.Seal) bool { return s.Last > f.report.Executed })
}
