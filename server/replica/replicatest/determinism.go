package replicatest

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Batch returns a batch in which one client submits the given operations, for use with [CheckDeterminism].
func Batch(client string, ops ...string) statemachine.Batch {
	var b statemachine.Batch
	for i, op := range ops {
		b.Ops = append(b.Ops, statemachine.Op{Client: client, Number: uint64(i), Data: []byte(op)})
	}
	return b
}

// CheckDeterminism executes batches without a cluster, starting from an empty state, and returns the results of all
// their operations in order. It executes each batch many times, both with instances of the application that have seen
// the earlier batches and with instances that were just restored from the state. If their writes, results or events
// differ, the test fails with the first batch and key that differ.
//
// If the application is a [statemachine.Reader], each operation is also tried as a read after its batch. The test fails
// if Read and Apply would give different results.
//
// Fields that a batch leaves zero are filled in: N counts from 1, TimeUS starts at one second after the Unix epoch and
// advances by a second, Seed follows from N, and Version stays as it was in the previous batch. Timers is always set to
// the timers that are due, so a batch without operations lets time pass.
//
// All instances run in one process within moments of each other, so this does not detect a dependence on the host or
// on the date. [Cluster.CheckDeterminism] and the compare command of pbftd also check what real replicas have done.
func CheckDeterminism(t testing.TB, newApp func() statemachine.StateMachine, batches ...statemachine.Batch) []string {
	t.Helper()
	return CheckDeterminismWithSpaces(t, newApp, nil, batches...)
}

// CheckDeterminismWithSpaces is like [CheckDeterminism], but with the given spaces in force.
func CheckDeterminismWithSpaces(
	t testing.TB, newApp func() statemachine.StateMachine, spaces []statemachine.Space, batches ...statemachine.Batch,
) []string {
	t.Helper()
	check(t, apps.CheckMethods(newApp()))

	store := execution.NewStore(crypto.ClusterID{})
	byPrefix := func(a, b statemachine.Space) int { return cmp.Compare(a.Prefix, b.Prefix) }
	store.SetSpaces(slices.SortedFunc(slices.Values(spaces), byPrefix), 1)

	checker := &apps.DeterminismChecker{New: newApp}
	var previous statemachine.Batch
	var results []string
	for i, b := range batches {
		b.N = cmp.Or(b.N, previous.N+1)
		b.Version = cmp.Or(b.Version, previous.Version)
		b.TimeUS = cmp.Or(b.TimeUS, previous.TimeUS+time.Second.Microseconds())
		b.Seed = cmp.Or(b.Seed, sha256.Sum256(fmt.Append(nil, b.N)))
		if newest := checker.MaxVersion(); b.Version > newest {
			t.Fatalf("batch %d has version %d, but the application's MaxVersion is %d", b.N, b.Version, newest)
		}

		st := statemachine.AtVersion(store, b.Version)
		if i == 0 {
			if err := checker.Restored(0, st); err != nil {
				t.Fatalf("the application refuses the empty state: %v", err)
			}
		}

		previous = b
		b.Timers = store.TakeDue(b.TimeUS)
		if len(b.Ops) == 0 && len(b.Timers) == 0 {
			continue // A replica does not call the application for such a batch.
		}

		var r statemachine.Results
		checker.Apply(&b, st, &r)
		check(t, checker.Err())
		check(t, checker.CheckReads(&b, st))
		for k := range r.Len() {
			results = append(results, string(r.Get(k)))
		}
	}
	return results
}

// CheckDeterminism stops the cluster, and checks the batches in its data directories as [replica.Compare] does. If they
// do not always have the same outcome, the test fails with the first batch and key that differ. It uses the application
// that was most recently passed to [StartApp] or [Cluster.Upgrade]. The cluster's durability must be disk, as it is
// after [StartApp].
//
// Batches before the last saved state are not checked, and [Cluster.SetAppVersion] causes a save. The test fails if
// that leaves no batch to check.
func (c *Cluster) CheckDeterminism() {
	c.t.Helper()
	c.Stop()
	o := replica.CompareOptions{New: c.newestApp}
	for i := range c.nodes {
		o.Dirs = append(o.Dirs, c.DataDir(i))
	}
	comparison, err := replica.Compare(o)
	check(c.t, err)
	if comparison.Batch != 0 {
		c.t.Fatal(comparison.Difference)
	}
	if comparison.Last == 0 {
		c.t.Fatal("there is nothing to check: no batch was executed after the last saved state or change of settings")
	}
}
