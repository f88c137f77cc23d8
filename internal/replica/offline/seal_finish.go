package offline

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/replica/apps"
	"github.com/pbft-go/pbft/internal/replica/replay"
	"github.com/pbft-go/pbft/internal/replica/setup"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/storage"
)

// A finisher brings a copy of a data directory to the end of its epoch, on behalf of Seal. It replays the log as a
// starting replica would: under the configuration and versions that applied to each batch, and using the effects that a
// graceful stop saved. Unlike a starting replica, it continues if an answer changes.
type finisher struct {
	o      *SealOptions
	old    *storage.Inspection
	report *Sealed

	engine  *execution.Engine
	founder *founder
	earlier map[uint64]storage.Answers
}

// run executes the batches in the data directory's log, followed by null batches up to the next checkpoint, and saves
// the result as a state of the next epoch.
func (f *finisher) run(dir string) (err error) {
	first := f.old.Config
	sm, err := apps.Choose(f.o.StateMachine, first.StateMachine)
	if err != nil {
		return err
	}
	var failed error
	store, err := storage.Open(storage.Options{
		Dir: dir, Identity: *setup.Identity(f.old.Cluster, f.old.Replica, first), Limits: setup.Limits(first),
		Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { failed = err }, Expendable: execution.Expendable,
	})
	if err != nil {
		return err
	}
	defer func() {
		if v := recover(); v != nil { // the application has panicked, or does not support a version
			err = fmt.Errorf("cannot replay the log: %v", v)
		}
		err = errors.Join(err, store.Close(), failed)
	}()
	c := setup.Engine(first, f.old.Replica)
	c.Bodies, c.SaveBytes = store.Bodies, math.MaxInt
	c.Remembers = storage.Remembers(dir, first.Digest())
	app := replay.NewRecorder(apps.NewHost(sm, nil), 0)
	var loaded *execution.Loaded
	f.engine, loaded, err = execution.Open(c, app, store.State)
	if err != nil {
		return err
	}
	y, err := f.readLog(dir, store, loaded)
	if err != nil {
		return err
	}
	core := y.Replica()
	at := y.Position()
	effects, _ := store.ReadEffects() // If the file is damaged, the missing batches are executed again and compared.
	app.Load(effects, loaded.N)
	if f.o.Replay {
		app.Load(app.UpTo(at.LowWatermark), loaded.N)
	}
	last, timeUS := f.replay(core, loaded)
	known := max(at.LastCommitted, last)
	for n := range f.earlier {
		known = max(known, n)
	}
	f.report.Executed, f.report.Lacks, f.report.Undecided = last, known-last, max(at.Highest, known)-known
	if err := f.prepare(at.Epoch+1, statemachine.MaxVersion(sm)); err != nil {
		return err
	}
	if f.engine.Remembers() {
		if err := storage.MarkRemembers(dir, f.o.Config.Digest()); err != nil {
			return err
		}
	}
	return f.endEpoch(last, timeUS)
}

// readLog restores the core from the log. After a crash, the log may not record the last batches as committed. But any
// batch in the answer log was executed, and must therefore have been committed.
func (f *finisher) readLog(dir string, store *storage.Storage, loaded *execution.Loaded) (*consensus.Recovery, error) {
	y, err := consensus.NewRecovery(setup.Core(f.old.Config, f.old.Replica), noSignature, loaded.Restored())
	if err != nil {
		return nil, err
	}
	committed := make(map[uint64]bool)
	log, err := store.Replay(func(rec *consensus.Record) error {
		if rec.Kind == consensus.RecCommitted {
			committed[rec.N] = true
		}
		return y.Take(rec)
	})
	if err != nil {
		return nil, err
	}
	if err := errors.Join(storage.CheckContinuity(dir, y), log.Close()); err != nil {
		return nil, err
	}
	answers, earlier, err := store.OpenAnswers()
	if err != nil {
		return nil, err
	}
	f.earlier = earlier
	for _, n := range slices.Sorted(maps.Keys(earlier)) {
		a := earlier[n]
		if n > loaded.N && !committed[n] &&
			y.Take(&consensus.Record{Kind: consensus.RecCommitted, N: n, View: a.View, Digest: a.Batch}) != nil {
			break // The log has lost its end, and the remaining batches lie beyond its window. Sealed.Lacks counts them.
		}
	}
	return y, answers.Close()
}

// replay executes the batches in the log that lie above the loaded state, and records the first difference from the
// earlier run in the report. It returns the number and time of the last batch.
func (f *finisher) replay(core *consensus.Replica, from *execution.Loaded) (last uint64, timeUS int64) {
	last, timeUS = from.N, from.LastTimeUS
	batches := loggedBatches(core)
	e, proof := f.engine, core.Certificate()
	for i := range batches {
		x := &batches[i]
		x.Checkpoint = x.N == proof.N()
		blocks := e.Execute(x).Blocks
		if earlier, ok := f.earlier[x.N]; ok && earlier.Batch == x.Digest {
			f.noteChange(x.N, replay.ChangedAnswer(&earlier, blocks))
		}
		for e.Digesting() {
			e.Advance()
		}
		if x.Checkpoint && message.CheckpointDigest(f.old.Cluster, e.CheckpointState(x.N)) != proof.Votes[0].Digest {
			f.noteChange(x.N, fmt.Sprintf("the state after batch %d is not the one that a quorum certified", x.N))
		}
		last, timeUS = x.N, x.TimeUS
	}
	return last, timeUS
}

func (f *finisher) noteChange(n uint64, what string) {
	if what != "" && f.report.ChangedAt == 0 {
		f.report.ChangedAt, f.report.Changed = n, what
	}
}

// prepare settles and checks the configuration of the next epoch, once the log has been replayed.
func (f *finisher) prepare(epoch, maxVersion uint64) (err error) {
	o, settings := f.o, config.EncodeValues(f.old.Config.Agreed())
	if e := f.engine.LatestEpoch(); e != nil && e.Settings != nil {
		settings = e.Settings
	}
	if o.Next != nil {
		if o.Config, o.KeyFile, err = (*o.Next)(epoch, settings); err != nil {
			return err
		}
	}
	next := o.Config
	if f.founder, err = newFounder(next, o.Index, o.KeyFile); err != nil {
		return err
	}
	if err := (rules.Versions{Rules: next.RulesVersion, App: next.AppVersion}).Check(maxVersion); err != nil {
		return fmt.Errorf("new configuration: %w", err)
	}
	if next.Epoch != epoch { // configuration changes and rejoins also begin epochs
		return fmt.Errorf("epoch is %d in the new configuration, but %d in %s: write epoch: %d",
			next.Epoch, epoch-1, o.Dir, epoch)
	}
	return cmp.Or(checkNextEpoch(f.old, o), checkSealedVersions(f.engine, next), f.describe(settings))
}

// describe reports how the next configuration differs from the cluster's latest settings, and what is weak about it.
func (f *finisher) describe(settings []byte) error {
	next := f.o.Config
	now, err := founding.Combine(cmp.Or(f.o.Current, next), settings)
	if err != nil {
		return err
	}
	now.Epoch = next.Epoch
	for _, line := range append(founding.Difference(now, next), founding.Revocations(now, next)...) {
		if strings.HasPrefix(line, "warning: ") {
			f.report.Warnings += line + "\n"
		} else {
			f.report.Settings += line + "\n"
		}
	}
	voters := setup.Members(now, f.engine.LatestEpoch())
	for _, i := range setup.Members(next, nil) {
		if !slices.Contains(voters, i) {
			f.report.Warnings += fmt.Sprintf("warning: replica %d has had no vote so far, but gets one; a quorum is then "+
				"%d of %d replicas\n", i, protocol.Quorum(next.NumReplicas()), next.NumReplicas())
		}
	}
	return nil
}

// endEpoch executes null batches up to a checkpoint of the next epoch, and saves the resulting state.
func (f *finisher) endEpoch(last uint64, timeUS int64) error {
	e, next := f.engine, f.o.Config
	e.RecordSeal(config.EncodeValues(next.Agreed()))
	e.LeaveEpochs(next.Epoch, next.Digest())
	err := f.founder.executeNull(e, next.Epoch-1, last, timeUS)
	return errors.Join(err, e.CopyBodies()) // the bodies are copied because the log is about to be deleted
}
