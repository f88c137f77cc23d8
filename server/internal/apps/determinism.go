package apps

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution/orderedread"
	"github.com/pbft-go/pbft/server/statemachine"
)

// The check of determinism finds the first batch that an application does not always execute in the same way.
//
// A DeterminismChecker takes the place of the application. It has many instances of it execute each batch on the
// same state, undoing the changes each time, and compares what they wrote, answered and emitted. It also compares these
// outcomes with what replicas have recorded for the batch. All instances share one state, so only their caches need
// extra memory.

// DefaultRuns is the default number of times that each batch is executed. Go iterates over a map with two entries in
// the same order seven times out of eight, so a few runs would often miss that fault. With 64 runs, the chance of
// missing it is about 1 in 4,500.
const DefaultRuns = 64

const (
	// cacheBudget bounds the size of the state, in bytes, multiplied by the number of instances that keep caches of it.
	cacheBudget = 256 << 20
	// restoreBytesPerBatch is the number of bytes of state that are restored per batch, on average.
	restoreBytesPerBatch = 64 << 10
	// minRuns allows for one instance that is restored repeatedly, and two that are not.
	minRuns = 3
)

// A Record is what one replica did when it executed some batches.
type Record struct {
	// Name identifies the replica in reports.
	Name string
	// Repeat applies a batch's recorded changes to st, and adds the recorded results to r. It reports false if the record
	// does not include the batch.
	Repeat func(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) bool
}

// ErrUnknownBatch means that a Checker without an application has reached a batch that no Record includes.
var ErrUnknownBatch = errors.New("no replica has recorded what the batch did")

// A DeterminismChecker is an application that wraps another application, and checks that it executes batches
// deterministically. The states that it is given must implement statemachine.Undoer. Restored must be called before the
// first batch.
type DeterminismChecker struct {
	// New returns an instance of the application. If it is nil, only the records are compared.
	New func() statemachine.StateMachine
	// Runs is the number of times that each batch is executed; 0 means DefaultRuns. Large states get fewer runs if the
	// application keeps caches.
	Runs    int
	Records []Record

	// instances holds the copies of the application, each of which executes every batch. Only the changes of the first one
	// are kept. The instances at odd indexes are replaced in turn by new ones, which have to rebuild their caches from the
	// state.
	instances []instance
	restores  int // restores counts those replacements.
	credit    int // credit is the number of bytes of state that may be restored now.
	err       error
}

type instance struct {
	app statemachine.StateMachine
	// name describes the instance in reports.
	name string
}

// Err returns why the check has ended, or nil. It is a *Difference if the application is not deterministic. Once the
// check has ended, Apply leaves the state alone and gives empty results.
func (c *DeterminismChecker) Err() error { return c.err }

// MaxVersion implements statemachine.Versioned.
func (c *DeterminismChecker) MaxVersion() uint64 {
	if len(c.instances) > 0 {
		return statemachine.MaxVersion(c.instances[0].app)
	}
	if c.New != nil {
		return statemachine.MaxVersion(c.New())
	}
	return rules.MaxVersion
}

// Restored implements statemachine.Restorer. It creates the instances.
func (c *DeterminismChecker) Restored(n uint64, st statemachine.State) error {
	c.instances = nil
	for c.New != nil && len(c.instances) < c.affordableRuns(st) {
		app, err := c.restore(n, st)
		if err != nil {
			return err
		}
		c.instances = append(c.instances, instance{app: app, name: "another run of this server"})
		c.instances[0].name = "this server"
	}
	return nil
}

// affordableRuns returns how many instances there may be for a state of the current size.
func (c *DeterminismChecker) affordableRuns(st statemachine.State) int {
	runs := max(cmp.Or(c.Runs, DefaultRuns), minRuns)
	if len(c.instances) == 0 {
		return runs
	}
	if _, caches := c.instances[0].app.(statemachine.Restorer); !caches {
		return runs
	}
	used, _ := statemachine.Size(st)
	return min(runs, max(cacheBudget/max(used, 1), minRuns))
}

// restore returns a new instance that has been given the state after batch n.
func (c *DeterminismChecker) restore(n uint64, st statemachine.State) (statemachine.StateMachine, error) {
	app := c.New()
	if r, ok := app.(statemachine.Restorer); ok {
		return app, r.Restored(n, st)
	}
	return app, nil
}

// replaceOne replaces an instance with a restored one. It does so before every batch while the state is small, and
// less often as the state grows, so that restoring does not dominate the time of the check.
func (c *DeterminismChecker) replaceOne(n uint64, st statemachine.State) error {
	if len(c.instances) == 0 {
		return nil
	}
	c.instances = c.instances[:min(len(c.instances), c.affordableRuns(st))]
	c.credit += restoreBytesPerBatch
	used, _ := statemachine.Size(st)
	if _, caches := c.instances[0].app.(statemachine.Restorer); caches && c.credit < used {
		return nil
	}
	app, err := c.restore(n, st)
	if err != nil {
		return fmt.Errorf("the application cannot restore its own state after batch %d: %w", n, err)
	}
	at := 1 + 2*(c.restores%(len(c.instances)/2))
	c.instances[at] = instance{app: app, name: fmt.Sprintf("this server, restored after batch %d", n)}
	c.restores++
	c.credit = 0
	return nil
}

// Apply implements statemachine.StateMachine.
func (c *DeterminismChecker) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	if c.err == nil {
		c.err = c.check(b, st, r)
	}
	for r.Len() < len(b.Ops) {
		r.Add(nil)
	}
}

// TakesOrderedReads implements orderedread.Wrapper.
func (*DeterminismChecker) TakesOrderedReads() {}

// check executes a batch with every record and every instance, and compares the outcomes. It keeps the changes and
// results of the first instance or, if there are no instances, of the last record.
func (c *DeterminismChecker) check(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) error {
	if err := c.replaceOne(b.N-1, st); err != nil {
		return err
	}
	var recorded []*outcome
	var final *Record
	for i := range c.Records {
		record := &c.Records[i]
		if o := try(record.Name, b, st, record.Repeat); o != nil {
			recorded = append(recorded, o)
			final = record
		}
	}
	runs := c.run(b, st)
	var kept *outcome
	switch {
	case len(runs) > 0:
		kept = runs[0]
	case final != nil:
		kept = execute(final.Name, b, st, final.Repeat)
	default:
		return fmt.Errorf("batch %d: %w", b.N, ErrUnknownBatch)
	}
	if d := differ(b, recorded, runs); d != nil {
		return d
	}
	if kept.failure != "" {
		return fmt.Errorf("the application fails in batch %d: it %s", b.N, kept.failure)
	}
	for _, e := range kept.events { // Checkpoints cover the events too.
		e.release(st)
	}
	for _, result := range kept.results {
		r.AddString(result)
	}
	return nil
}

// run executes the batch on every instance. The first instance goes last, and its changes are kept. run returns the
// outcome of that instance, followed by an outcome that differs from it, if there is one. It prefers an instance that
// was not restored, so that a report blames a restore only if nothing else explains the difference.
func (c *DeterminismChecker) run(b *statemachine.Batch, st statemachine.State) []*outcome {
	if len(c.instances) == 0 {
		return nil
	}
	all := make([]*outcome, len(c.instances))
	for i := 1; i < len(all); i++ {
		all[i] = try(c.instances[i].name, b, st, c.instances[i].apply)
	}
	all[0] = execute(c.instances[0].name, b, st, c.instances[0].apply)
	for _, first := range []int{2, 1} {
		for i := first; i < len(all); i += 2 {
			if !all[i].equal(all[0]) {
				return []*outcome{all[0], all[i]}
			}
		}
	}
	return all[:1]
}

func (i instance) apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) bool {
	orderedread.Apply(Strict(i.app), b, st, r)
	return true
}
