package offline

import (
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/server/internal/setup"
)

// recordSeal adds the seal to the audit trail, and makes it a rollback if the operator or the data says so.
func (f *finisher) recordSeal() (err error) {
	o := f.o
	doubt := f.basis().doubt()
	at := o.Rollback
	if at.IsZero() && doubt != "" {
		at = o.Proposal
	}

	if at.IsZero() {
		if doubt != "" {
			f.warn("%s, so numbers may repeat unless all hosts set Rollback", doubt)
		}
		f.engine.RecordSeal(config.EncodeValues(o.Config.Agreed()))
		return nil
	}

	before := pastOf(f.engine, f.old.Cluster, f.settings)
	before.formerAdmins = f.old.Config.Admins
	f.engine.RecordSeal(config.EncodeValues(o.Config.Agreed()))
	if f.report.outcome, err = rollBack(f.engine, before, o.Config, at, o.Bar); err != nil {
		return err
	}
	f.report.outcome.Doubt = doubt
	return nil
}

func (f *finisher) basis() basis {
	isNew := func(i int) bool { return !slices.Contains(f.voters, i) }
	return basis{
		copied:  f.copied || f.report.Fetched || f.old.Replica != f.o.Index,
		chosen:  f.o.UpTo != nil || f.o.Replay,
		damaged: f.damaged || f.altered,
		drops:   f.report.Lacks > 0 || f.report.Undecided > 0,
		changed: f.report.ChangedAt > 0,
		voters:  len(f.voters),
		staying: len(slices.DeleteFunc(setup.Members(f.o.Config, nil), isNew)),
	}
}
