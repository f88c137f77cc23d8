package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/server/internal/sim"
)

// TestEveryMutationApplies checks that the mutations match the current sources, and that each
// has a scenario or a recorded seed.
func TestEveryMutationApplies(t *testing.T) {
	t.Chdir("../../../..")
	if _, err := mutatedSources(mutations); err != nil {
		t.Error(err)
	}
	seeds, err := readSeeds(seedsFile)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for _, m := range mutations {
		if seen[m.id] {
			t.Errorf("two mutations have the id %s", m.id)
		}
		seen[m.id] = true
		if m.pkg != "" && (m.scenario == "" || m.says == "") {
			t.Errorf("%s must name a test in %s, and the message with which it fails", m.id, m.pkg)
		}
		if _, ok := seeds[m.id]; !ok && m.scenario == "" {
			t.Errorf("%s has no recorded seed; run: go run ./server/internal/sim/mutate -update %[1]s", m.id)
		}
	}
}

const program = `package main

func quorum(f int) (q int) {
	q = 2*f + 1
	return
}

func main() {
	println("quorum", quorum(1))
}
`

func writeProgram(t *testing.T) {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"main.go": program, "go.mod": "module example\n"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOneBinaryRunsEachMutationAlone(t *testing.T) {
	writeProgram(t)
	sources, err := mutatedSources([]mutation{
		{id: "a", patches: []patch{{"main.go", "2*f + 1", "2 * f"}}},
		{id: "b", patches: []patch{{"main.go", "2*f + 1", "3*f + 1"}, {"main.go", `"quorum"`, `"all"`}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	overlay, err := writeOverlay(t.TempDir(), sources)
	if err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(t.TempDir(), "example")
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-overlay", overlay,
		"-o", binary).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for id, want := range map[string]string{"": "quorum 3\n", "a": "quorum 2\n", "b": "all 4\n"} {
		t.Setenv(mutationVariable, id)
		if got, err := exec.Command(binary).CombinedOutput(); err != nil || string(got) != want {
			t.Errorf("mutation %q: the program printed %q (%v), want %q", id, got, err, want)
		}
	}
}

func TestAPatchThatDoesNotFitIsRefused(t *testing.T) {
	writeProgram(t)
	for _, c := range []struct{ old, new, want string }{
		{"3*f", "f", "found it 0 times"},
		{"quorum", "all", "found it 3 times"},
		{"(q int)", "(q uint)", "within the body of one function"},
		{"2*f", "2*f", "changes nothing"},
	} {
		_, err := mutatedSources([]mutation{{id: "a", patches: []patch{{"main.go", c.old, c.new}}}})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("replacing %q: got %v, want an error with %q", c.old, err, c.want)
		}
	}
}

// report returns what the simulator prints for a seed that breaks an invariant.
func report(seed uint64, invariant, text string, at time.Duration) string {
	v := sim.Violation{Invariant: invariant, Text: text, At: at.Microseconds()}
	return (&sim.Report{Seed: seed, Plan: &sim.Plan{}, Violations: []sim.Violation{v}}).String()
}

var crash = report(3, "I26", "replica 1 panics: runtime error: index out of range [4] with length 4", time.Second)

const timeout = "panic: test timed out after 30m0s\nexit status 2\n"

func TestOnlyInvariantsAndAssertionsCatchAMutation(t *testing.T) {
	for _, c := range []struct{ name, output, want string }{
		{"a safety invariant", report(3, "I8", "two digests", 250*time.Microsecond), "I8"},
		{"a rule of progress", report(3, "L1", "no answer", 61500*time.Millisecond), "L1"},
		{"an assertion",
			report(3, "I26", "replica 1 panics: consensus: no slot (a bug: please report it with the log)", 0),
			"an assertion"},
		{"a crash of a replica", crash, ""},
		{"what follows from a crash", crash + "\n" + report(3, "L1", "no answer", time.Minute), ""},
		{"a crash of the simulator", "panic: runtime error: invalid memory address\nexit status 2", ""},
		{"a run that tests too little",
			"seed 3: 12 deliveries, 0 requests\nthe run did too little to be meaningful\nFAIL", ""},
		{"a test that is named after an invariant", "--- FAIL: TestL7AFlood\nI7 was never checked\nFAIL", ""},
		{"a killed process", "signal: killed", ""},
		{"a timeout", timeout, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			fake := func(id string, _ ...string) (string, bool) { return c.output, id == "" }
			got, err := catch(fake, mutation{id: "m", scenario: "TestScenario"}, 0, 0)
			if got.by != c.want || (err == nil) != (c.want != "") {
				t.Errorf("caught by %q (%v), want %q", got.by, err, c.want)
			}
		})
	}
}

func TestAnOrdinaryTestMustFailWithItsMessage(t *testing.T) {
	const failure = "--- FAIL: TestSeal\n    seal_test.go:9: a write is lost\n"
	for _, c := range []struct {
		name, output string
		caught       bool
	}{
		{name: "the message", output: failure + "FAIL\nexit status 1\n", caught: true},
		{name: "another message", output: "--- FAIL: TestSeal\n    seal_test.go:5: disk full\nFAIL\nexit status 1\n"},
		{name: "a crash", output: failure + "panic: runtime error: invalid memory address\nexit status 2\n"},
		{name: "a timeout", output: failure + timeout},
		{name: "a killed process", output: failure + "signal: killed\n"},
	} {
		fake := func(id string, _ ...string) (string, bool) { return c.output, id == "" }
		_, err := catch(fake, mutation{id: "m", pkg: "seal", scenario: "TestSeal", says: "a write is lost"}, 0, 0)
		if (err == nil) != c.caught {
			t.Errorf("%s: got the error %v, but want the mutation to be caught: %t", c.name, err, c.caught)
		}
	}
}

func TestARunThatFailsWithoutTheMutationCatchesNothing(t *testing.T) {
	broken := func(string, ...string) (string, bool) { return report(0, "I8", "two digests", 0), false }
	if got, err := catch(broken, mutation{id: "m", scenario: "TestScenario"}, 0, 0); err == nil {
		t.Errorf("the mutation was %v", got)
	}
}

func TestSeedsAreSearchedOnlyIfTheRecordedOneMisses(t *testing.T) {
	failures := map[uint64]string{3: crash, 7: report(7, "I8", "two digests", 0)}
	searches := 0
	fake := func(id string, args ...string) (string, bool) {
		var first, count uint64 = 0, 1
		_, _ = fmt.Sscan(strings.Join(
			slices.DeleteFunc(slices.Clone(args[3:]), func(s string) bool { return s == "-seeds" }), " ",
		), &first, &count)
		if args[1] == "^TestSeeds$" {
			searches++
		}
		for seed := first; id != "" && seed < first+count; seed++ {
			if output, fails := failures[seed]; fails {
				return output, false
			}
		}
		return "PASS", true
	}
	if got, err := catch(fake, mutation{id: "m"}, 7, 10); err != nil || got.seed != 7 || searches != 0 {
		t.Errorf("with the right seed: %v (%v) after %d searches, want seed 7 without a search", got, err, searches)
	}
	if got, err := catch(fake, mutation{id: "m"}, 5, 10); err != nil || got.seed != 7 {
		t.Errorf("with an outdated seed: %v (%v), want seed 7", got, err)
	}
	if got, err := catch(fake, mutation{id: "m"}, 5, 7); err == nil {
		t.Errorf("with a limit below the seed that catches it, the mutation was %v", got)
	}
}

func TestMutationsShareTheirRunsWithoutAMutation(t *testing.T) {
	var controls atomic.Int32
	fake := func(id string, args ...string) (string, bool) {
		if id == "" {
			controls.Add(1)
		}
		return report(0, "I8", "two digests", 0), id == "" && args[1] == "^TestSound$"
	}
	attempts := catchAll(map[string]runner{simulatorPackage: shareControlRuns(fake)}, []mutation{
		{id: "a", scenario: "TestSound"}, {id: "b", scenario: "TestBroken"}, {id: "c", scenario: "TestSound"},
	}, nil)
	if attempts[0].err != nil || attempts[1].err == nil || attempts[2].err != nil || controls.Load() != 2 {
		t.Errorf("got %+v after %d runs without a mutation, want a and c caught after 2", attempts, controls.Load())
	}
}
