package offline

import (
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/replay"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// A replica vouches for its history in dumps, receipts and backups, so a seal gives it only batches that its host has
// executed, or that the certified history tree proves. A copy thus counts for no more than one source of a refill. It
// is read during the seal because it may be the last copy, with no running replica behind it.

// records is a history in ascending order.
type records = iter.Seq[*archive.Record]

// A source is the history in a data directory.
type source struct {
	saved, bare records           // saved has the batches up to the saved state, and bare has them without their bodies.
	later       []*archive.Record // later has the committed batches after the saved state, if they have been executed.
}

func newSource(i *storage.Inspection) (s *source, err error) {
	c := setup.Engine(i.Config, i.Replica)
	c.Bodies = i.Bodies

	s = &source{}
	if s.saved, err = execution.SavedRecords(c, i.State, true); err != nil {
		return nil, err
	}
	s.bare, err = execution.SavedRecords(c, i.State, false)
	return s, err
}

// upTo yields the batches up to last. Without bodies, that includes those whose bodies are damaged, and whose links may
// still prove older batches.
func (s *source) upTo(last uint64, bodies bool) records {
	saved := s.bare
	if bodies {
		saved = s.saved
	}

	return func(yield func(*archive.Record) bool) {
		for _, part := range []records{saved, slices.Values(s.later)} {
			for r := range part {
				if r.Header.N > last || !yield(r) {
					return
				}
			}
		}
	}
}

// openOwnHistory returns the history that a borrower has itself, or nil. Whatever of it cannot be read is left to the
// refill. It loads the host's own state for a while, so call it before the copy's is in memory.
func (f *finisher) openOwnHistory() (own *source, release func() error) {
	release = func() error { return nil }
	if !f.copied || f.o.Live == "" || SameDirectory(f.o.Dir, f.o.Live) {
		return nil, release
	}

	live, err := storage.Inspect(f.o.Live, execution.Expendable)
	if err != nil {
		return nil, release
	}
	if live.Cluster != f.old.Cluster || live.Replica != f.o.Index {
		return nil, live.Close
	}

	if own, err = newSource(live); err == nil {
		own.later = f.unsavedHistory(live)
	}
	return own, live.Close
}

// unsavedHistory returns the batches that the host has committed since it last saved its state.
func (f *finisher) unsavedHistory(live *storage.Inspection) []*archive.Record {
	defer func() { _ = recover() }() // The application has panicked, and the batches are left to the refill.

	app := replay.NewRecorder(apps.NewHost(f.o.StateMachine, nil), 0)
	effects, _ := live.ReadEffects() // Without them, the application executes the batches again.
	app.Load(effects, 0)

	e, _, err := replayHistory(live, app)
	if err != nil {
		return nil
	}
	return slices.Collect(e.Records(e.SavedN()+1, archive.MaxBatch, true))
}

// gatherHistory gives a borrower the history up to batch last, after which it has executed the batches itself.
func (f *finisher) gatherHistory(own *source, last uint64) error {
	lent, err := newSource(f.old)
	if err != nil {
		return err
	}

	var audit archive.Audit
	var offered archive.Ranges
	for r := range lent.upTo(last, false) {
		audit.Add(r)
		offered.Add(archive.Range{First: r.Header.N, Last: r.Header.N})
	}
	linked := f.finishAudit(&audit, last)

	if own != nil {
		if err := f.keepOwnHistory(own, lent, linked, last); err != nil {
			return err
		}
	}

	if err := f.takeProved(lent, linked, last); err != nil {
		return err
	}

	if len(audit.Altered) > 0 {
		f.warn("the history in %s contradicts the certified history tree at batch %v, so it has been altered: tell the "+
			"other organisations", f.o.Dir, audit.Altered)
	}
	if len(offered) > 0 {
		missing := archive.Span(offered[0].First, last).Minus(f.engine.Holdings()[archive.Batch])
		f.warnOfGap(missing, "which the copy has lost or cannot prove")
	}
	return nil
}

// finishAudit adds to an audit the batches after last, which the seal has executed, and returns those that are linked
// to the history tree.
func (f *finisher) finishAudit(audit *archive.Audit, last uint64) archive.Ranges {
	for r := range f.engine.Records(last+1, archive.MaxBatch, false) {
		audit.Add(r)
	}
	return audit.Finish(new(f.engine.HistoryTree()))
}

// keepOwnHistory stores the borrower's own batches. It needs no proof for them, which the lender could withhold, unless
// there is a sign that they belong to another history. linked holds the lent batches whose links are proved.
func (f *finisher) keepOwnHistory(own, lent *source, linked archive.Ranges, last uint64) error {
	var audit archive.Audit
	var end uint64
	for r := range own.upTo(last, false) {
		audit.Add(r)
		end = r.Header.N
	}
	for r := range lent.upTo(last, false) {
		if r.Header.N > end && linked.Contains(r.Header.N) {
			audit.Add(r)
		}
	}
	proved := f.finishAudit(&audit, last)

	kept := archive.Span(1, last)
	if len(audit.Altered) > 0 || endsInHalt(f.o.Live, end) {
		kept = proved.Minus(audit.Altered)
	}
	if len(audit.Altered) > 0 {
		f.warn("this host's own history contradicts the sealed state at batch %v, so it keeps only the batches that the "+
			"state proves", audit.Altered)
	}

	in := newImporter(f.engine)
	for r := range own.upTo(last, true) {
		if !kept.Contains(r.Header.N) {
			continue
		}
		if err := in.add(r); err != nil {
			return err
		}
	}
	return in.flush()
}

// takeProved stores those parts of the lent batches that the history tree proves, and that the borrower lacks.
func (f *finisher) takeProved(lent *source, linked archive.Ranges, last uint64) error {
	in := newImporter(f.engine)
	for r := range lent.upTo(last, true) {
		n := r.Header.N
		if !linked.Contains(n) || !r.Parts.Has(archive.Proof) {
			continue
		}

		batch, err := r.Parse()
		if err != nil {
			continue
		}
		proved := r.Parts & r.Covered(batch)
		if proved&^in.held.Of(n) == 0 {
			continue
		}

		r.Keep(proved)
		if err := in.add(r); err != nil {
			return err
		}
	}
	return in.flush()
}

// checkOwnHistory names what the host's own history has lost. had is what it should hold. Like a running replica, a
// seal carries on without it.
func (f *finisher) checkOwnHistory(had archive.Holdings) error {
	var audit archive.Audit
	var found archive.Holdings
	for r := range f.engine.Records(1, archive.MaxBatch, true) {
		audit.Add(r)
		found.Add(r.Header.N, r.Parts)
	}
	audit.Finish(new(f.engine.HistoryTree()))

	lost := had[archive.Batch].Minus(found[archive.Batch])
	f.warnOfGap(lost, "which the disk has damaged")
	if bare := had[archive.Results].Minus(found[archive.Results]).Minus(lost); len(bare) > 0 {
		f.warn("the disk has damaged the results of batch %v of the history", bare)
	}
	if len(audit.Altered) > 0 {
		f.warn("the history contradicts the certified history tree at batch %v, so it has been altered. The replica will "+
			"fetch the true one", audit.Altered)
	}

	if p := f.engine.TakeSave(); p != nil { // The engine has failed to read the disk, and Commit says why.
		return errors.Join(errors.New("cannot read the history"), p.Commit())
	}
	return nil
}

func (f *finisher) warnOfGap(batches archive.Ranges, why string) {
	if len(batches) > 0 {
		f.warn("the history lacks batch %v, %s. The state is not affected, and the replica will fetch what another "+
			"one can prove", batches, why)
	}
}

// warn adds a line to the report.
func (f *finisher) warn(format string, args ...any) {
	f.report.Warnings += "warning: " + fmt.Sprintf(format, args...) + "\n"
}
