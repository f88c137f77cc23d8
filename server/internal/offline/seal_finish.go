package offline

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/replay"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A finisher brings the state in a data directory to the end of its epoch, on behalf of Seal. It replays the log as a
// starting replica would: under the configuration and versions that applied to each batch, and using the effects that a
// graceful stop saved. Unlike a starting replica, it continues if an answer changes.
type finisher struct {
	o      *Sealing
	old    *storage.Inspection // old is o.Dir, which is only ever read.
	copied bool                // copied is set if that is a copy.
	report *Sealed

	engine  *execution.Engine
	founder *founder
	earlier map[uint64]storage.Answers
	tail    *Tail
	epoch   uint64 // epoch is the epoch in which the log ends.
	timeUS  int64  // timeUS is the agreed time of the last batch that the engine has executed.
	halted  bool   // halted is set if the replica has halted, and has committed nothing since.
	damaged bool   // damaged is set if the log has been salvaged.
	altered bool   // altered is set if its end is invalid, and has been left out.

	// These are the cluster's latest agreed values and its voters, once the log has been replayed.
	settings []byte
	voters   []int

	// reproduced is the last batch of the saved state, or of a later certified state that the replay has arrived at.
	reproduced uint64

	// If proven is set, the state after batch provenUpTo does not rest on the word of whoever has supplied the data.
	proven     bool
	provenUpTo uint64
	// proof says how much of a borrowed log is proven.
	proof  proof
	start  *message.EpochStart // start is the proof of the log's epoch, if that has one.
	stable uint64              // stable is the log's last stable checkpoint.
	// believesEffects is set if saved effects take the place of batches that no certificate covers.
	believesEffects bool
	// ignoresEffects is set if batches are executed again although their effects were saved.
	ignoresEffects bool
}

// run executes the batches in the log, followed by null batches up to the next checkpoint, and saves the result in dir
// as a state of the next epoch.
func (f *finisher) run(dir string) (err error) {
	if err := f.checkCopiedSettings(); err != nil {
		return err
	}

	own, release := f.openOwnHistory()
	defer func() { err = errors.Join(err, release()) }()

	first := f.old.Config
	var failed error
	store, err := storage.Open(storage.Options{
		Dir: dir, Identity: *setup.Identity(f.old.Cluster, f.old.Replica, first), Nodes: f.o.Config.Nodes,
		Limits: setup.Limits(first), Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { failed = err },
		Expendable: execution.Expendable,
	})
	if err != nil {
		return err
	}
	defer func() {
		if v := recover(); v != nil { // the application has panicked, or does not support a version
			err = fmt.Errorf("cannot replay the log: %v%s", v, cmp.Or(f.adviseEffects(), f.adviseUpTo()))
		}
		err = errors.Join(err, store.Close(), failed)
	}()

	app := replay.NewRecorder(apps.NewHost(f.o.StateMachine, nil), 0)
	loaded, err := f.load(app, blockingDB{store.State})
	if err != nil {
		return err
	}
	had := f.engine.Holdings()

	sealed, err := f.old.Sealed()
	if err != nil {
		return err
	}
	if sealed { // A directory that has not been started since its last seal has no log.
		err = f.checkFirstState(loaded.State)
		f.stable = loaded.N
		f.proof = proof{epoch: f.proven, certified: f.provenUpTo}
	} else {
		err = f.catchUp(app, loaded)
	}
	if err != nil {
		return err
	}
	if err := f.checkTrust(); err != nil {
		return err
	}
	if f.o.Borrowed && cmp.Or(f.o.Current, f.o.Config).Keyed() { // Without keys, nothing could be proven.
		f.tail = f.tail.believed(f.proof)
	}

	if err := f.prepare(statemachine.MaxVersion(f.o.StateMachine)); err != nil {
		return err
	}
	if err := f.endEpoch(dir); err != nil {
		return err
	}

	if f.copied {
		err = f.gatherHistory(own, loaded.N)
	} else {
		err = f.checkOwnHistory(had)
	}
	f.tail = f.tail.withHistory(f.engine, landmarks(min(f.tail.Committed, f.report.Executed)))
	return err
}

// load loads the saved state into an engine that saves to db.
func (f *finisher) load(app *replay.Recorder, db blockingDB) (loaded *execution.Loaded, err error) {
	first := f.old.Config
	c := setup.Engine(first, f.old.Replica)
	c.Bodies = f.old.Bodies
	c.SaveBytes = math.MaxInt
	c.HistoryKeep = int64(f.o.Config.HistoryLimit())

	if f.copied {
		c.Remembers = f.o.Live != "" && !SameDirectory(f.o.Dir, f.o.Live) && storage.Remembers(f.o.Live, first.Digest())
		f.engine, loaded, err = execution.OpenCopy(c, app, f.old.State, db)
	} else {
		c.Remembers = storage.Remembers(f.o.Dir, first.Digest())
		f.engine, loaded, err = execution.Open(c, app, db)
	}
	if f.copied && errors.Is(err, execution.ErrDamaged) {
		return nil, f.refuseCopy(err)
	}
	if err != nil {
		return nil, err
	}

	f.epoch = first.Epoch
	f.timeUS = loaded.LastTimeUS
	f.report.Executed = loaded.N
	f.reproduced = loaded.N
	f.tail = &Tail{Epoch: first.Epoch, Committed: loaded.N}
	f.proven = loaded.N == 0 && first.Epoch == 0 && f.o.Current != nil && f.o.Current.Digest() == first.Digest()
	return loaded, save(f.engine, loaded.N)
}

// adviseUpTo returns the way around a batch that cannot be executed, if that batch was only accepted.
func (f *finisher) adviseUpTo() string {
	last := f.report.Executed
	if f.tail == nil || last < f.tail.Committed || last >= f.tail.Last() {
		return ""
	}
	return fmt.Sprintf("; use a program that can execute batch %d, or drop it with --up-to %d --accept-loss", last+1, last)
}

// catchUp executes the committed and the accepted batches in the log, and reports how far they reach.
func (f *finisher) catchUp(app *replay.Recorder, loaded *execution.Loaded) error {
	y, err := f.readLog(loaded)
	if err != nil {
		return err
	}

	log := y.tail()
	f.altered = y.invalid != nil
	if f.altered {
		f.report.Warnings += fmt.Sprintf("warning: the log of replica %d has been altered, and its end is left out: %v\n",
			f.old.Replica, y.invalid)
	}

	f.halted = endsInHalt(f.o.Dir, log.Committed)
	f.tail = log.Trimmed(0)
	last := f.tail.Last()
	if f.o.UpTo != nil {
		last = *f.o.UpTo
		f.tail = log.Trimmed(last)
	} else if last > f.tail.Committed && f.halted {
		f.report.Warnings += fmt.Sprintf("warning: this replica has halted, so the batches that it had only accepted may "+
			"belong to another history, and are left out; to execute them anyway, add --up-to %d\n", last)
		last = f.tail.Committed
	}
	if err := y.keepAccepted(f.tail, last); err != nil {
		return err
	}

	core := y.Replica()
	at := y.Position()
	at.Joined = at.Joined || f.damaged // The record of that may be among the lost ones.
	f.report.Fetched = hasLostVotes(at, f.old.Config.NumReplicas())
	if f.report.Fetched && !f.o.Borrowed {
		return fmt.Errorf("replica %d has lost its data or has never voted, so %s may lack answered requests, "+
			"and cannot vote for its own state. Instead, %s", f.old.Replica, f.o.Dir, BorrowData)
	}
	if err := f.checkCertified(loaded.State, core.Certificate(), core.EpochStart()); err != nil {
		return err
	}

	f.loadEffects(app, loaded.N, at.LowWatermark)
	if at.LowWatermark > loaded.N {
		f.proven = false // The replay has yet to reach the certificate.
	}
	if err := f.replay(core); err != nil {
		return err
	}

	f.epoch = at.Epoch
	if f.damaged { // The log may have lost the proof of an epoch that has begun.
		f.epoch = max(f.epoch, f.engine.Epoch())
	}
	f.reportDropped()

	f.start = core.EpochStart()
	f.stable = at.LowWatermark
	if f.o.Borrowed {
		f.proof, err = f.verifyTail(y, log, core.Certificate())
	}
	return err
}

// reportDropped counts the batches that the state lacks, and names their requests.
func (f *finisher) reportDropped() {
	s := f.report
	committed := max(f.tail.Committed, s.Executed)
	for n := range f.earlier {
		committed = max(committed, n)
	}
	s.Lacks = committed - s.Executed
	s.Undecided = uint64(len(f.tail.after(committed)))

	for _, line := range NameRequests(f.tail.after(s.Executed)) {
		s.Warnings += "warning: the state lacks " + line + "\n"
	}
}

// readLog reads the log and the answer log. With AcceptLoss, it settles for what is left of them.
func (f *finisher) readLog(loaded *execution.Loaded) (*logReader, error) {
	log, err := readWholeLog(f.o.Dir, f.old, loaded.Restored(), nil)
	if err != nil {
		return nil, err
	}
	f.earlier = log.answers
	if log.damage == nil {
		return log.logReader, nil
	}

	what := DescribeDamage(log.damage)
	if !f.o.AcceptLoss {
		remedy := BorrowData
		if f.copied {
			remedy = "get another copy"
		}
		return nil, fmt.Errorf("%s. If you can, %s. Otherwise, repeat the command that you just ran with one more flag: "+
			"--accept-loss seals the readable part of this log, and names what is known to be lost", what, remedy)
	}

	f.damaged = true
	f.warn("only the readable part of the log is sealed, so answered requests may be lost, even beyond any that are "+
		"named here: %s", what)
	return log.logReader, nil
}

// replay executes the batches in the log that lie above the loaded state, and records the first difference from the
// earlier run in the report.
func (f *finisher) replay(core *consensus.Replica) error {
	batches := loggedBatches(core)
	e := f.engine
	proof := core.Certificate()

	for i := range batches {
		x := &batches[i]
		if f.o.Borrowed {
			if err := f.checkLentBatch(x); err != nil {
				return f.refuseCopy(fmt.Errorf("batch %d is invalid: %w", x.N, err))
			}
		}

		x.Checkpoint = x.N == proof.N()
		blocks := e.Execute(x).Blocks
		if earlier, ok := f.earlier[x.N]; ok && earlier.Batch == x.Digest {
			f.noteChange(x.N, replay.ChangedAnswer(&earlier, e, blocks))
		}

		for e.Digesting() {
			e.Advance()
		}
		if x.Checkpoint && message.CheckpointDigest(f.old.Cluster, e.CheckpointState(x.N)) != proof.Votes[0].Digest {
			f.noteChange(x.N, fmt.Sprintf("the state after batch %d is not the one that a quorum certified", x.N))
		} else if x.Checkpoint && f.report.ChangedAt == 0 {
			f.reproduced = x.N
		}

		if x.Checkpoint {
			if err := f.checkCertified(e.CheckpointState(x.N), proof, core.EpochStart()); err != nil {
				return err
			}
		}

		f.report.Executed = x.N
		f.timeUS = x.TimeUS
	}
	return nil
}

func (f *finisher) noteChange(n uint64, what string) {
	if what != "" && f.report.ChangedAt == 0 {
		f.report.ChangedAt = n
		f.report.Changed = what
	}
}

// prepare settles and checks the configuration of the next epoch, once the log has been replayed.
func (f *finisher) prepare(maxVersion uint64) (err error) {
	o := f.o
	settings := config.EncodeValues(f.old.Config.Agreed())
	if e := f.engine.LatestEpoch(); e != nil && e.Settings != nil {
		settings = e.Settings
	}
	f.settings = settings

	epoch := f.epoch + 1
	if o.ChooseEpoch != nil {
		if epoch, err = o.ChooseEpoch(f.end(), settings); err != nil {
			return err
		}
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
			next.Epoch, f.epoch, o.Dir, epoch)
	}

	if err := checkNextEpoch(f.old, &o.SealOptions); err != nil {
		return err
	}
	if err := checkSealedVersions(f.engine, next); err != nil {
		return err
	}
	return f.describe(settings)
}

// end describes the end of the log, once that has been replayed.
func (f *finisher) end() End {
	now := f.old.Config
	if f.start != nil && f.start.Epoch.Settings != nil {
		now, _ = config.ParseShared(f.old.Cluster, f.start.Epoch.Settings) // Reading the log has parsed them before.
	}

	end := End{
		Epoch:    f.epoch,
		Proven:   !f.o.Borrowed || f.proof.epoch,
		Stable:   f.stable,
		Executed: f.report.Executed,
		Interval: uint64(cmp.Or(now, f.old.Config).CheckpointInterval),
	}
	if next := f.engine.LatestEpoch(); next != nil && next.Number > f.epoch {
		end.Boundary = next.Boundary
	}
	return end
}

// describe reports how the next configuration differs from the cluster's latest settings, and what is weak about it.
// It fails if the state has no room under the new limits.
func (f *finisher) describe(settings []byte) error {
	next := f.o.Config
	now, err := founding.Combine(cmp.Or(f.o.Current, next), settings)
	if err != nil {
		return err
	}
	if err := f.engine.CheckEndings(settings, config.EncodeValues(next.Agreed())); err != nil {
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
	if clients := f.engine.Clients(); next.MaxClients < min(clients, now.MaxClients) {
		return fmt.Errorf("max_clients is %d in the new configuration, but the state has %d clients",
			next.MaxClients, clients)
	}
	if size := f.engine.StateBytes(); next.MaxStateBytes > 0 && size > next.MaxStateBytes {
		f.report.Warnings += fmt.Sprintf("warning: the state has %d bytes, but max_state_bytes is %d, so it cannot grow\n",
			size, next.MaxStateBytes)
	}
	f.voters = setup.Members(now, f.engine.LatestEpoch())
	for _, i := range setup.Members(next, nil) {
		if !slices.Contains(f.voters, i) {
			f.report.Warnings += fmt.Sprintf("warning: replica %d has had no vote so far, but gets one; a quorum is then "+
				"%d of %d replicas\n", i, protocol.Quorum(next.NumReplicas()), next.NumReplicas())
		}
	}
	return nil
}

// endEpoch executes null batches up to a checkpoint of the next epoch, and saves the resulting state in dir.
func (f *finisher) endEpoch(dir string) error {
	e := f.engine
	next := f.o.Config
	if e.Remembers() {
		if err := storage.MarkRemembers(dir, next.Digest()); err != nil {
			return err
		}
	}

	if err := f.noteSeal(dir, f.founder.checkpointAfter(f.report.Executed)); err != nil {
		return err
	}

	if err := f.recordSeal(); err != nil {
		return err
	}
	e.LeaveEpochs(next.Epoch, next.Digest())
	err := f.founder.executeNull(e, next.Epoch-1, f.report.Executed, f.timeUS)
	return errors.Join(err, e.CopyBodies()) // the bodies are copied because the new directory has no log
}
