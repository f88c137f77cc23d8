package main

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

// A runner runs the test binary of one package with the mutation that has the given id, or
// with none if id is empty. It returns the output, and whether the tests passed.
type runner func(id string, args ...string) (output string, passed bool)

// shareControlRuns returns a runner that performs each run without a mutation only once. Many mutations are caught
// by the same scenario or seed, and such a run always has the same outcome.
func shareControlRuns(tests runner) runner {
	var runs sync.Map
	return func(id string, args ...string) (string, bool) {
		if id != "" {
			return tests(id, args...)
		}
		once := sync.OnceValues(func() (string, bool) { return tests("", args...) })
		run, _ := runs.LoadOrStore(strings.Join(args, " "), once)
		return run.(func() (string, bool))()
	}
}

// A capture describes how a mutation was caught.
type capture struct {
	by       string // by is the name of an invariant, "an assertion" or "a check".
	scenario string // scenario is the test that caught the mutation, or empty if a seed did.
	seed     uint64
}

func (c capture) String() string {
	if c.scenario != "" {
		return fmt.Sprintf("caught by %s in %s", c.by, c.scenario)
	}
	return fmt.Sprintf("caught by %s at seed %d", c.by, c.seed)
}

var (
	// violationLine matches a sim.Violation, and captures the invariant and the text.
	violationLine = regexp.MustCompile(`\b([IL]\d+) at \d[\d.hmµ]*s: (.*)`)

	// assertionText matches the panic message of a failed assertion in the core or in package execution.
	assertionText = regexp.MustCompile(`\(a bug: please report it`)

	// failedSeed matches the summary of a sim.Report with violations, and captures the seed.
	failedSeed = regexp.MustCompile(`\bseed (\d+): [IL]\d+ broken`)
)

// firstViolation returns the invariant that the output of a run reports as broken first, or
// "an assertion". It returns false if the run failed in any other way.
//
// The simulator reports every panic in a replica as a violation. A panic that does not come from an
// assertion, such as an index out of range, shows only that the mutated code is broken. The same is true of
// the violations that follow once that replica is gone.
func firstViolation(output string) (by string, ok bool) {
	found := violationLine.FindStringSubmatch(output)
	switch {
	case found == nil:
		return "", false
	case !strings.Contains(found[2], " panics: "):
		return found[1], true
	}
	return "an assertion", assertionText.MatchString(found[2])
}

// judge returns what has caught the mutation, given the output of a run that has failed. It returns an error if the run
// has failed for another reason, such as a crash or a timeout.
func (m mutation) judge(output string) (by string, err error) {
	if m.pkg == "" {
		by, ok := firstViolation(output)
		if !ok {
			return "", errors.New("the run fails, but not because of an invariant or an assertion")
		}
		return by, nil
	}

	// A test binary exits with 1 only if it has run to its end.
	ended := strings.HasSuffix(output, "exit status 1\n")
	if !ended || m.says == "" || !strings.Contains(output, m.says) {
		return "", fmt.Errorf("the test must fail with the message %q, and must not crash", m.says)
	}
	return "a check", nil
}

// catch runs tests with a mutation until it is caught. For a mutation without a
// scenario it tries the recorded seed, and then the seeds below limit.
func catch(tests runner, m mutation, recorded, limit uint64) (capture, error) {
	if m.scenario != "" {
		by, err := confirm(tests, m, "-test.run", "^"+m.scenario+"$")
		return capture{by: by, scenario: m.scenario}, err
	}
	trySeed := func(seed uint64) (capture, error) {
		by, err := confirm(tests, m, "-test.run", "^TestSeed$", "-seed", fmt.Sprint(seed))
		return capture{by: by, seed: seed}, err
	}
	if c, err := trySeed(recorded); err == nil {
		return c, nil
	}
	for first := uint64(0); first < limit; {
		output, _ := tests(m.id, "-test.run", "^TestSeeds$", "-first", fmt.Sprint(first), "-seeds", fmt.Sprint(limit-first))
		seed, found := lowestFailedSeed(output)
		if !found {
			return capture{}, fmt.Errorf("no violation in seeds %d to %d\n%s", first, limit-1, lastLines(output))
		}
		if c, err := trySeed(seed); err == nil {
			return c, nil
		}
		first = seed + 1
	}
	return capture{}, fmt.Errorf("no violation in %d seeds", limit)
}

// confirm runs tests with a mutation and returns what caught it. The same tests must pass
// without the mutation, or their failure would say nothing about it.
func confirm(tests runner, m mutation, args ...string) (by string, err error) {
	output, passed := tests(m.id, args...)
	if passed {
		return "", fmt.Errorf("the run passes: %s", strings.Join(args, " "))
	}
	by, err = m.judge(output)
	if err != nil {
		return "", fmt.Errorf("%w:\n%s", err, lastLines(output))
	}
	if output, passed := tests("", args...); !passed {
		return "", fmt.Errorf("the run also fails without the mutation:\n%s", lastLines(output))
	}
	return by, nil
}

// lowestFailedSeed returns the lowest seed that the output reports a violation for. Seeds run in
// parallel, so the first one in the output can differ from run to run.
func lowestFailedSeed(output string) (lowest uint64, found bool) {
	for _, match := range failedSeed.FindAllStringSubmatch(output, -1) {
		if seed, err := strconv.ParseUint(match[1], 10, 64); err == nil && (!found || seed < lowest) {
			lowest = seed
			found = true
		}
	}
	return lowest, found
}

// lastLines returns the end of a run's output, which is enough to see why it failed.
func lastLines(output string) string {
	const keep = 20
	lines := strings.Split(strings.TrimSpace(output), "\n")
	return strings.Join(lines[max(0, len(lines)-keep):], "\n")
}
