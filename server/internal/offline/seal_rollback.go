package offline

import (
	"fmt"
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
		if loss := f.loss(); loss != "" && o.refuseLoss {
			return fmt.Errorf("%s was not sealed, because %s: use the data of another replica, or accept the loss of "+
				"answered writes by giving all hosts the same SealOptions.Rollback", o.Dir, loss)
		}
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

// loss says why the state may contradict what clients have been told, or returns "" if the data shows no such reason.
func (f *finisher) loss() string {
	switch s := f.report; {
	case s.Lacks > 0 || s.Undecided > 0:
		return fmt.Sprintf("its state lacks %d batches that may have been answered", s.Lacks+s.Undecided)
	case s.ChangedAt > 0:
		return s.Changed
	case s.Fetched:
		return "it holds only what a replica has fetched after losing its data"
	case f.o.Borrowed && (!f.proven || f.believesEffects):
		return "its state is borrowed, and cannot be verified"
	}
	return ""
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
