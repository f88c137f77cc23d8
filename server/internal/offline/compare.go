package offline

import (
	"errors"
	"fmt"
	"math"
	"os"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/replay"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/statemachine"
)

// CompareOptions are the arguments of Compare.
type CompareOptions struct {
	// Dirs lists the data directories of one or more stopped replicas of the same cluster.
	Dirs []string
	// New returns an instance of the application. If it is nil, Compare uses the built-in application that the data
	// names. If there is no such application, it can only compare what the replicas have recorded.
	New func() statemachine.StateMachine
	// Runs is the number of times that each batch is executed. Zero means 64. Compare uses fewer runs if the state is
	// large and the application caches parts of it.
	Runs int
}

// A Comparison is the result of Compare.
type Comparison struct {
	// First and Last are the first and last of the batches that were checked. Both are 0 if the logs hold no batches.
	First, Last uint64
	// Executed reports whether the application was available to execute the batches again.
	Executed bool
	// Unchecked is the first batch that was left out because no replica had recorded its effects and the application was
	// not available, or 0 if there is none.
	Unchecked uint64

	// Batch is the first batch that differs, or 0 if none does. If the only evidence is a checkpoint, Batch is the number
	// of that checkpoint, and Difference gives the range in which the cause lies.
	Batch uint64
	// Key is the first key whose entry or timer differs in that batch. It is nil if no key is known to differ.
	Key []byte
	// Difference describes in several lines what differs, or is empty if nothing does.
	Difference string
}

// Compare looks for the first batch at which the replicas of a cluster have diverged, or at which they might have. It
// does not modify the directories.
//
// Starting from each replica's saved state, Compare executes every batch in the log many times, both with instances of
// the application that have seen the earlier batches and with instances that were just restored. It compares the
// changes to the state, the results and the events with each other, and with what each replica has recorded: the
// effects that a graceful stop saves, the fingerprints of its answers, and its votes for checkpoints.
func Compare(o CompareOptions) (result *Comparison, err error) {
	if len(o.Dirs) == 0 {
		return nil, errors.New("there are no data directories to compare")
	}
	if o.New != nil {
		if err := apps.CheckMethods(o.New()); err != nil {
			return nil, err
		}
	}
	c := &comparer{o: o}
	defer func() {
		for _, w := range c.testimonies {
			err = errors.Join(err, w.data.Close())
		}
	}()
	for _, dir := range o.Dirs {
		if err := c.open(dir); err != nil {
			return nil, err
		}
	}
	if app, err := apps.Builtin.Find(c.testimonies[0].data.Config.StateMachine); err == nil && o.New == nil {
		c.o.New = app.New
	}
	c.result.Executed = c.o.New != nil
	for _, w := range c.testimonies {
		if err := c.replay(w); err != nil {
			return nil, fmt.Errorf("%s: %w", w.dir, err)
		}
	}
	return &c.result, nil
}

// A comparer holds the state of one call to Compare.
type comparer struct {
	o           CompareOptions
	testimonies []*testimony
	checked     []execution.Range // checked lists the batches that have been replayed from some directory.
	result      Comparison
}

// A testimony is a data directory, with everything that its replica has recorded about the batches in its log.
type testimony struct {
	dir     string
	data    *storage.Inspection
	effects map[uint64]*storage.Effects
	answers map[uint64]storage.Answers
	votes   map[uint64]crypto.Digest // votes holds the states that the replica has signed, by checkpoint.
}

// open adds the testimony of a directory.
func (c *comparer) open(dir string) error {
	if slices.ContainsFunc(c.testimonies, func(w *testimony) bool { return SameDirectory(w.dir, dir) }) {
		return fmt.Errorf("%s is listed twice", dir)
	}
	data, err := storage.Inspect(dir, execution.Expendable)
	if err != nil {
		return err
	}
	w := &testimony{dir: dir, data: data}
	c.testimonies = append(c.testimonies, w)
	if first := c.testimonies[0]; data.Cluster != first.data.Cluster {
		return fmt.Errorf("%s and %s belong to different clusters", first.dir, dir)
	}
	if err := w.read(); err != nil {
		return fmt.Errorf("%s: %w", dir, err)
	}
	return nil
}

// SameDirectory reports whether two paths lead to one existing directory.
func SameDirectory(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

func (w *testimony) read() (err error) {
	w.effects = make(map[uint64]*storage.Effects)
	w.votes = make(map[uint64]crypto.Digest)
	if sealed, err := w.data.Sealed(); sealed || err != nil {
		return errors.Join(err, errors.New("it has been sealed and has no log yet; use the directory that was sealed"))
	}
	// The intact part of a damaged file is still evidence, and the rest is executed again.
	saved, _ := w.data.ReadEffects()
	disputed, _ := w.data.ReadDisputed()
	for _, e := range slices.Concat(saved, disputed) {
		w.effects[e.N] = &e
	}
	w.answers, err = w.data.ReadAnswers()
	if err != nil {
		return err
	}
	_, err = w.data.Replay(func(r *consensus.Record) error {
		if r.Kind == consensus.RecCheckpoint {
			w.votes[r.N] = r.Digest
		}
		return nil
	})
	return err
}

// repeat applies the effects that the replica has recorded for a batch, and reports whether there are any.
func (w *testimony) repeat(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) bool {
	e := w.effects[b.N]
	if e == nil || e.Batch != b.Seed {
		return false
	}
	replay.Repeat(e, b.Ops, st, r)
	return true
}

// replay checks the batches in one replica's log, starting from its saved state.
func (c *comparer) replay(w *testimony) (err error) {
	defer func() {
		if v := recover(); v != nil { // The engine panics if the application does not support a version.
			err = fmt.Errorf("cannot replay the log: %v", v)
		}
	}()
	checker := &apps.DeterminismChecker{New: c.o.New, Runs: c.o.Runs}
	for _, other := range c.testimonies {
		checker.Records = append(checker.Records, apps.Record{Name: other.dir, Repeat: other.repeat})
	}
	engine, batches, err := w.load(checker)
	if err != nil || len(batches) == 0 {
		return err
	}
	span := execution.Range{First: batches[0].N, Last: batches[len(batches)-1].N}
	covers := func(r execution.Range) bool { return r.First <= span.First && span.Last <= r.Last }
	if slices.ContainsFunc(c.checked, covers) {
		return nil
	}
	c.checked = append(c.checked, span)
	agreed := span.First - 1 // agreed is the last batch after which the state is known to match that of the replicas.
	for i := range batches {
		x := &batches[i]
		if c.result.Batch != 0 && x.N >= c.result.Batch {
			break
		}
		blocks := engine.Execute(x).Blocks
		if checker.Err() != nil {
			return c.noteEnd(x.N, checker.Err())
		}
		c.noteChecked(x.N)
		if c.answersDiffer(engine, x, blocks) || (x.Checkpoint && c.votesDiffer(engine, agreed, x.N)) {
			break
		}
		if x.Checkpoint {
			agreed = x.N
		}
	}
	return nil
}

// load returns an engine with the saved state, and the committed batches that follow that state in the log.
func (w *testimony) load(app statemachine.StateMachine) (*execution.Engine, []consensus.Exec, error) {
	data := w.data
	cfg := setup.Engine(data.Config, data.Replica)
	cfg.SaveBytes = math.MaxInt
	cfg.Bodies = data.Bodies
	cfg.Remembers = storage.Remembers(w.dir, data.Config.Digest())
	engine, loaded, err := execution.Open(cfg, app, data.State)
	if err != nil {
		return nil, nil, err
	}
	y, err := consensus.NewRecovery(setup.Core(data.Config, data.Replica), noSignature, loaded.Restored())
	if err != nil {
		return nil, nil, err
	}
	if _, err := data.Replay(y.Take); err != nil {
		return nil, nil, err
	}
	return engine, loggedBatches(y.Replica()), nil
}

func (c *comparer) noteChecked(n uint64) {
	if c.result.First == 0 || n < c.result.First {
		c.result.First = n
	}
	c.result.Last = max(c.result.Last, n)
}

// noteEnd records why the checker has stopped at batch n. If the check itself has failed, noteEnd returns that error.
func (c *comparer) noteEnd(n uint64, reason error) error {
	if d, ok := errors.AsType[*apps.Difference](reason); ok {
		c.noteChecked(n)
		c.result.Batch = n
		c.result.Key = d.Key
		c.result.Difference = d.Error()
		return nil
	}

	if errors.Is(reason, apps.ErrUnknownBatch) {
		c.result.Unchecked = n
		return nil
	}
	return reason
}

// answersDiffer compares the results of a batch with the replicas' fingerprints, which also survive a crash.
func (c *comparer) answersDiffer(e *execution.Engine, x *consensus.Exec, blocks []execution.Block) bool {
	for _, w := range c.testimonies {
		earlier, ok := w.answers[x.N]
		if !ok || earlier.Batch != x.Digest {
			continue
		}
		if what := replay.ChangedAnswer(&earlier, e, blocks); what != "" {
			c.result.Batch = x.N
			c.result.Key = nil
			c.result.Difference = fmt.Sprintf("batch %d is the first that is known to differ\n"+
				"compared with the answers that %s has recorded, %s\n%s", x.N, w.dir, what, noEffectsHint)
			return true
		}
	}
	return false
}

// votesDiffer compares the state at checkpoint n with the states that the replicas have signed.
func (c *comparer) votesDiffer(engine *execution.Engine, agreed, n uint64) bool {
	for engine.Digesting() {
		engine.Advance()
	}
	for _, w := range c.testimonies {
		vote, voted := w.votes[n]
		if voted && vote != message.CheckpointDigest(w.data.Cluster, engine.CheckpointState(n)) {
			c.result.Batch = n
			c.result.Key = nil
			c.result.Difference = fmt.Sprintf("one of the batches from %d to %d is the first that differs\n"+
				"%s has signed a different state for checkpoint %d\n%s", agreed+1, n, w.dir, n, noEffectsHint)
			return true
		}
	}
	return false
}

// noEffectsHint explains a difference for which no key can be named.
const noEffectsHint = "that replica has no record of what it wrote, which only an orderly stop saves, so no key can " +
	"be named; every run here gave the same outcome, so look for a dependence on the clock, the host or the build"
