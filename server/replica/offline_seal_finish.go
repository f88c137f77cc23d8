package replica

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
	"github.com/pbft-go/pbft/internal/rules"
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
	earlier map[uint64]storage.Answers
}

// run executes the batches in the data directory's log, followed by null batches up to the next checkpoint, and saves
// the result as a state of the next epoch.
func (f *finisher) run(dir string) (err error) {
	first := f.old.Config
	sm, err := stateMachine(f.o.StateMachine, first.StateMachine)
	if err != nil {
		return err
	}
	if err := (rules.Versions{
		Rules: f.o.Config.RulesVersion, App: f.o.Config.AppVersion,
	}).Check(statemachine.MaxVersion(sm)); err != nil {
		return fmt.Errorf("new configuration: %w", err)
	}
	var failed error
	store, err := storage.Open(storage.Options{
		Dir: dir, Limits: limits(first), Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { failed = err },
		Expendable: execution.Expendable,
		Identity: storage.Identity{Cluster: f.old.Cluster, Replica: f.old.Replica,
			Incarnation: incarnation, Agreed: first.Agreed()},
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
	c := engineConfig(first, f.old.Replica)
	c.Bodies, c.SaveBytes = store.Bodies, math.MaxInt
	c.Remembers = storage.Remembers(dir, first.Digest())
	app := &recorder{application: application{sm, &stopwatch{}}}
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
	if next := f.o.Config.Epoch; next != at.Epoch+1 { // configuration changes and rejoins also begin epochs
		return fmt.Errorf("epoch is %d in the new configuration, but %d in %s: write epoch: %d",
			next, at.Epoch, f.o.Dir, at.Epoch+1)
	}
	effects, _ := store.ReadEffects() // If the file is damaged, the missing batches are executed again and compared.
	app.load(effects, loaded.N)
	if f.o.Replay {
		app.effects = app.upTo(at.LowWatermark)
	}
	last, timeUS := f.replay(core, loaded)
	known := max(at.LastCommitted, last)
	for n := range f.earlier {
		known = max(known, n)
	}
	f.report.Executed, f.report.Lacks, f.report.Undecided = last, known-last, max(at.Highest, known)-known
	if err := f.compareSettings(); err != nil {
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
	y, err := recovery(coreConfig(f.old.Config, f.old.Replica), noSignature, loaded)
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
			f.noteChange(x.N, changedAnswer(&earlier, blocks))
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

// compareSettings records in the report how the new configuration differs from the cluster's latest one, since an
// outdated file would undo changes. It returns an error if the new configuration lowers a version.
func (f *finisher) compareSettings() (err error) {
	now, next := f.old.Config, f.o.Config
	if e := f.engine.LatestEpoch(); e != nil && e.Settings != nil {
		now, err = now.WithShared(e.Settings)
		if err != nil {
			return err
		}
	}
	f.report.Settings = describeChanges(now.Agreed(), next.Agreed())
	return checkSealedVersions(f.engine, next)
}

// describeChanges returns a line for each value that differs, except for the epoch.
func describeChanges(from, to []config.Value) string {
	values := make(map[string][2]string)
	for i, list := range [][]config.Value{from, to} {
		for _, v := range list {
			pair := values[v.Name]
			pair[i] = v.Value
			values[v.Name] = pair
		}
	}
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if v := values[name]; v[0] != v[1] && name != "epoch" {
			fmt.Fprintf(&b, "%s changes from %s to %s\n", name, cmp.Or(v[0], "(not set)"), cmp.Or(v[1], "(not set)"))
		}
	}
	return b.String()
}

// endEpoch executes null batches up to a checkpoint of the next epoch, and saves the resulting state.
func (f *finisher) endEpoch(last uint64, timeUS int64) error {
	e, next := f.engine, f.o.Config
	e.RecordSeal(config.EncodeValues(next.Agreed()))
	e.LeaveEpochs(next.Epoch, next.Digest())
	interval, epoch := uint64(next.CheckpointInterval), next.Epoch-1
	end := (last/interval + 1) * interval
	e.RequireSave(end)
	for n := last + 1; n <= end; n++ {
		e.Execute(&consensus.Exec{Epoch: epoch, N: n, TimeUS: timeUS,
			Digest: f.old.Cluster.NullDigest(epoch, n), Checkpoint: n == end})
	}
	return errors.Join(save(e, end), e.CopyBodies()) // the bodies are copied because the log is about to be deleted
}
