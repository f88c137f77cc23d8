// Command mutate tests the tests of safety. It switches off one rule at a time, and expects the
// simulator to report a broken invariant or a failed assertion. For a rule that the simulator
// does not run, such as those of a seal or of the Go client, it expects a named test to fail with
// a given message.
//
//	go run ./server/internal/sim/mutate              all mutations
//	go run ./server/internal/sim/mutate m17 m18      some of them
//	go run ./server/internal/sim/mutate -update      record the seeds that catch them
//
// The tests of each package are built once, with all their mutations, and an environment variable
// selects one for each run. The sources do not change, because the compiler reads the mutated
// copies through go build -overlay. Every test that catches a mutation must pass without it.
//
// Each mutation is first tried with the seed that seeds.txt records for it. Changes to the
// replica or the simulator alter what a seed does, so if that seed no longer catches the
// mutation, the command searches for another one.
//
// The command must be run from the root of the repository. It exits with 1 if a mutation is
// not caught.
//
// To look for rules that no test enforces, run gremlins for Go, or Stryker for TypeScript, on a
// copy of the code that decides what a client believes. Gremlins only swaps operators, so also try
// dropping each condition. Most survivors affect only wording or speed. Give each of the others a
// quick test, in both libraries if they share the rule.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"
)

var (
	searchLimit = flag.Uint64("seeds", 6000, "maximum number of seeds to search for each mutation")
	update      = flag.Bool("update", false, "record the seeds that were found in "+seedsFile)
)

func main() {
	flag.Parse()
	if err := run(flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}

// run tries the mutations with the given ids, or all of them if there are no ids.
func run(ids []string) error {
	chosen, err := choose(ids)
	if err != nil {
		return err
	}
	seeds, err := readSeeds(seedsFile)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "mutate")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	runners, err := buildAll(dir, chosen)
	if err != nil {
		return err
	}

	missed := 0
	searched := 0
	for i, a := range catchAll(runners, chosen, seeds) {
		m := chosen[i]
		recorded, known := seeds[m.id]
		switch {
		case a.err != nil:
			missed++
		case m.scenario == "" && (!known || a.seed != recorded):
			searched++
			seeds[m.id] = a.seed
		}
	}
	if *update {
		err = writeSeeds(seedsFile, seeds)
	} else if searched > 0 {
		fmt.Printf("%d recorded seeds are out of date; to avoid the search, run: "+
			"go run ./server/internal/sim/mutate -update\n", searched)
	}
	if missed > 0 {
		err = errors.Join(err, fmt.Errorf("%d of %d mutations were not caught", missed, len(chosen)))
	}
	return err
}

// buildAll builds the tests that the chosen mutations need, and returns them by package.
func buildAll(dir string, chosen []mutation) (map[string]runner, error) {
	runners := make(map[string]runner)
	for _, m := range chosen {
		pkg := m.testPackage()
		if runners[pkg] != nil {
			continue
		}

		tests, err := buildTests(dir, pkg)
		if err != nil {
			return nil, err
		}
		runners[pkg] = shareControlRuns(tests)
	}
	return runners, nil
}

// An attempt is the outcome of trying to catch one mutation.
type attempt struct {
	capture
	err error
}

// catchAll tries the mutations on all cores, and prints each outcome as soon as it is known.
func catchAll(runners map[string]runner, chosen []mutation, seeds map[string]uint64) []attempt {
	attempts := make([]attempt, len(chosen))
	cores := make(chan struct{}, runtime.GOMAXPROCS(0))
	var workers sync.WaitGroup
	for i, m := range chosen {
		cores <- struct{}{}
		workers.Go(func() {
			defer func() { <-cores }()
			start := time.Now()
			c, err := catch(runners[m.testPackage()], m, seeds[m.id], *searchLimit)
			attempts[i] = attempt{capture: c, err: err}
			outcome := c.String()
			if err != nil {
				outcome = "NOT CAUGHT: " + err.Error()
			}
			fmt.Printf("%-4s %-72s %s (%.1f s)\n", m.id, m.what, outcome, time.Since(start).Seconds())
		})
	}
	workers.Wait()
	return attempts
}

// choose returns the mutations with the given ids, or all of them if there are no ids.
func choose(ids []string) ([]mutation, error) {
	if len(ids) == 0 {
		return mutations, nil
	}
	var chosen []mutation
	for _, id := range ids {
		i := slices.IndexFunc(mutations, func(m mutation) bool { return m.id == id })
		if i < 0 {
			return nil, fmt.Errorf("unknown mutation %q; the files in server/internal/sim/mutate list them", id)
		}
		chosen = append(chosen, mutations[i])
	}
	return chosen, nil
}
