//go:build linux

package main

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"testing"
)

func TestAPlanFollowsFromItsSeedAlone(t *testing.T) {
	for seed := range uint64(20) {
		_, long := plan(seed, 30)
		_, short := plan(seed, 12)
		if !reflect.DeepEqual(long[:12], short) {
			t.Fatalf("seed %d: the short plan is not a prefix of the long one:\n%s\n%s", seed, describe(short), describe(long))
		}
		if _, other := plan(seed+uint64(themes), 12); describe(other) == describe(short) {
			t.Fatalf("seeds %d and %d have the same plan", seed, seed+uint64(themes))
		}
	}
}

// forEachStep calls check with the steps of many plans and the models before them.
func forEachStep(t *testing.T, check func(s *step, history []*model) (problem string)) {
	t.Helper()
	for seed := range uint64(100) {
		first, steps := plan(seed, maxSteps)
		history := []*model{first}
		for _, s := range steps {
			history = append(history, s.after)
			if problem := check(s, history); problem != "" {
				t.Fatalf("seed %d: %s:\n%v", seed, problem, s)
			}
		}
	}
}

func TestPlansStayWithinWhatTheClusterTolerates(t *testing.T) {
	forEachStep(t, func(s *step, _ []*model) string {
		switch {
		case s.after.size() < minReplicas || s.after.size() > maxReplicas:
			return "the number of replicas is out of range"
		case len(s.down)+s.kind.faults > min(s.before.f(), s.after.f()):
			return "more than f replicas are faulty"
		case slices.Contains(s.down, s.target):
			return "the target is down"
		case s.linger && slices.ContainsFunc(s.restart, func(i int) bool { return slices.Contains(s.down, i) }):
			return "a replica that stays down is restarted"
		case s.edit != nil && s.linger:
			return "an edit needs a replica that is down"
		case s.kind.rolling && (len(s.down) > 0 || s.load != ""):
			return "the servers are replaced during an outage, or without load"
		case s.after.released && s.after.raised:
			return "the release runs rules that it may not know"
		case len(s.restart) == 0:
			return "nothing is restarted"
		case s.lost != nil && s.before.size()-len(s.lost) >= s.before.quorum():
			return "the lost disks leave a quorum, so no seal is needed"
		case s.kind.name == "seal-lost-disks" && s.before.size()-len(s.lost) <= s.before.f():
			return "too few disks are left to vouch for the state"
		case slices.ContainsFunc(s.after.members, func(m member) bool { return m.host > maxHost }):
			return "a host has no address"
		}
		return ""
	})
}

func TestPlansUseOnlyFilesThatCanWork(t *testing.T) {
	forEachStep(t, func(s *step, history []*model) string {
		if s.file < s.before.firstFile || s.file >= s.number || s.checkFile < s.after.firstFile || s.checkFile > s.number {
			return "a client's file is from another chain, or does not exist yet"
		}
		if !slices.ContainsFunc(s.before.indexes(s.down...),
			func(i int) bool { return history[s.file].member(i).host == s.before.members[i].host }) {
			return "the client's file names no running replica"
		}
		for _, i := range s.after.indexes() {
			r := s.after.members[i]
			if r.file > s.number || !history[r.file].member(i).present() {
				return "a replica's file does not name it"
			}
			if s.kind.forgets && i == s.target && !history[r.file].member(i).sameEntry(r) {
				return "a replica without its data has a file with another key or address"
			}
		}
		return ""
	})
}

func TestAThirdOfTheSeedsKeepTheDefaultIntervalThroughout(t *testing.T) {
	kept := 0
	for seed := range uint64(99) {
		_, steps := plan(seed, maxSteps)
		if !slices.ContainsFunc(steps, func(s *step) bool { return s.after.interval() != defaultInterval }) {
			kept++
		}
	}
	if kept != 33 {
		t.Errorf("%d of 99 seeds keep the default ckpt_interval, want 33", kept)
	}
}

func TestEveryChoreMeetsAClusterOfEveryAgeWithBothKindsOfRestart(t *testing.T) {
	type trial struct {
		age   string
		chore chore
		kill  bool
	}
	seen := map[trial]bool{}
	note := func(age string, e *edit) {
		for i := 0; e != nil && i < len(e.chores); i++ {
			seen[trial{age: age, chore: e.chores[i], kill: e.kill}] = true
		}
	}

	for seed := range uint64(200) {
		_, steps := plan(seed, 4)
		o := planOpening(seed)
		note("unused", o.unused)
		note("young", o.young)
		note("old", steps[3].edit)
	}
	if want := 3 * 3 * 2; len(seen) != want {
		t.Errorf("the seeds try %d combinations, want %d: %v", len(seen), want, seen)
	}
}

func TestTheSeedsOfCICoverEverything(t *testing.T) {
	script, err := os.ReadFile("../../.ci/run")
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile(`\$full \|\| lifecycle_seeds -first (\d+) -seeds (\d+) -steps (\d+)`).FindSubmatch(script)
	if match == nil {
		t.Fatal(".ci/run does not run the lifecycle test with -first, -seeds and -steps")
	}
	number := func(i int) int {
		n, _ := strconv.Atoi(string(match[i])) // The pattern matches only digits.
		return n
	}
	first, seeds, steps := number(1), number(2), number(3)
	missing := uncovered(first, seeds, steps)
	if len(missing) == 0 {
		return
	}
	t.Errorf("the seeds of .ci/run never try %q", missing)
	for first := range 100_000 {
		if len(uncovered(first, seeds, steps)) == 0 {
			t.Fatalf("to cover everything, use -first %d in .ci/run", first)
		}
	}
}

func TestTheSeedOfTheGateUpgradesGoesBackRaisesAndSeals(t *testing.T) {
	script, err := os.ReadFile("../../.ci/run")
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile(`\n +lifecycle_seeds -first (\d+) -seeds 1 -steps (\d+)`).FindSubmatch(script)
	if match == nil {
		t.Fatal("the gate does not run one seed of the lifecycle test")
	}
	seed, _ := strconv.ParseUint(string(match[1]), 10, 64) // The pattern matches only digits.
	n, _ := strconv.Atoi(string(match[2]))

	if suitsTheGate(seed, n) {
		return
	}
	_, steps := plan(seed, n)
	t.Errorf("seed %d must have a state and the release's own rules, and must upgrade, go back, raise and seal:\n%s",
		seed, describe(steps))
	for seed := uint64(upgrading); seed < 4_000_000; seed += uint64(themes) {
		if suitsTheGate(seed, n) {
			t.Fatalf("to get that, use -first %d in .ci/run", seed)
		}
	}
}

// suitsTheGate reports whether a seed takes a cluster as the release founds it to the current programs and back, and
// later raises it and seals it with a loss of batches. It needs a state, so that all callers write and mirror.
func suitsTheGate(seed uint64, n int) bool {
	first, steps := plan(seed, n)
	wanted := []string{"upgrade", "go-back", "upgrade", "raise", "seal-lagging"}
	for _, s := range steps {
		if len(wanted) > 0 && s.kind.name == wanted[0] {
			wanted = wanted[1:]
		}
	}
	return len(wanted) == 0 && first.released && !first.fromZero && first.machine != "log"
}

// uncovered returns the kinds of steps and the circumstances that a range of seeds lacks.
func uncovered(first, seeds, n int) (missing []string) {
	total := newTally()
	for i := range seeds {
		_, steps := plan(uint64(first+i), n)
		total.addSteps(steps)
	}
	for _, k := range kinds {
		if total.kinds[k.name] == 0 {
			missing = append(missing, k.name)
		}
	}
	for _, name := range []string{
		"f rises", "f falls", "replicas down", "long outage", "stale client file", "stale replica file", "newer replica file",
		"several administrators", "--write", "seal after a write and SIGKILL", "all killed after a write", "member rekey",
		"stale votes", "writes waiting for a seal", "altered copy", "renumbering by proposal",
		"edit and kill of all", "edit and rolling restart", "raise from version 0",
		string(paused), string(tunneled), string(idle), string(asleep), "SIGKILL", "SIGTERM",
	} {
		if total.circumstances[name] == 0 {
			missing = append(missing, name)
		}
	}
	return missing
}
