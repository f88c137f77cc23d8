//go:build linux

package contract

import (
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// The script run sets the first four flags.
var (
	source   = flag.String("source", "", "the `directory` with the sources under test")
	bin      = flag.String("bin", "", "a `directory` with pbft and pbftd that were built from those sources")
	release  = flag.String("release", "", "the `directory` with the sources of the latest release")
	work     = flag.String("scratch", "", "the `directory` in which to build the programs")
	full     = flag.Bool("full", false, "include what is too slow for the gate")
	jobCount = flag.Int("jobs", 3, "the `number` of jobs at each entrance, at least 2")
)

// A mix says which sources the two sides come from. The proxy counts as a client.
type mix struct {
	replicas, clients string

	distant     bool   // distant puts the replicas at different sites.
	oddReplicas string // oddReplicas, if set, replaces the sources of the distant replicas 1 and 3.
}

func current() mix { return mix{replicas: *source, clients: *source} }

func TestEveryEntranceTellsTheTruth(t *testing.T) { current().test(t) }

func TestCurrentClientsWorkWithReleasedReplicas(t *testing.T) {
	mix{replicas: *release, clients: *source}.test(t)
}

func TestReleasedClientsWorkWithCurrentReplicas(t *testing.T) {
	mix{replicas: *source, clients: *release}.test(t)
}

func (m mix) skipWithoutSources(t *testing.T) {
	if m.replicas == "" || m.clients == "" {
		t.Skip(`run this test with "bash .ci/run all contract"`)
	}
}

func skipInTheGate(t *testing.T) {
	if !*full {
		t.Skip("this test needs the flag -full")
	}
}

// built holds the path of each program that a test has needed, by its sources and its name.
var built = map[[2]string]string{}

// program returns the path of a program, which it builds if no earlier test has done so.
func program(t *testing.T, sources, name string) string {
	if path, ok := built[[2]string{sources, name}]; ok {
		return path
	}

	from := cluster.Source{Tree: sources}
	scratch := filepath.Join(*work, "release")
	if sources == *source {
		scratch = filepath.Join(*work, "source")
		if name == "pbft" || name == "pbftd" {
			from.Prebuilt = *bin
		}
	}

	programs, err := from.Programs(t.Context(), scratch, name)
	if err != nil {
		t.Fatal(err)
	}
	built[[2]string{sources, name}] = programs[name]
	return programs[name]
}

func (m mix) test(t *testing.T) {
	m.skipWithoutSources(t)

	for _, s := range situations {
		if s.slow && (!*full || m.isMixed()) {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			t.Run("keys", func(t *testing.T) { m.testSituation(t, s, false) })
			if s.hasEveryWay() && !s.needsKeys && m == current() {
				t.Run("no-keys", func(t *testing.T) { m.testSituation(t, s, true) })
			}
		})
	}
}

func (m mix) isMixed() bool { return m.replicas != m.clients }

// testSituation takes all entrances through a situation together, so that they share the cluster and its outages.
func (m mix) testSituation(t *testing.T, s situation, noKeys bool) {
	o := cluster.Options{NoKeys: noKeys, Settings: []string{s.settings}}
	if !noKeys { // Only administrators can deploy a program.
		o.App = "program"
	}

	l := newLab(t, m, o)
	if !noKeys {
		l.deploy(journal)
		l.addMirrors()
	}
	for _, e := range entrances {
		if e.noKeys == noKeys && (e.isKeyed() || s.hasEveryWay()) {
			l.addJobs(e, max(*jobCount, s.jobs, 2))
		}
	}

	s.run(l)
	l.each((*job).finish)

	turn := slices.IndexFunc(situations, func(other situation) bool { return other.name == s.name })
	l.repeatElsewhere(turn)

	log := l.dump()
	for _, jobs := range l.jobs {
		t.Run(jobs[0].entrance.name, func(t *testing.T) { compare(t, jobs, log.results()[jobs[0].op]) })
	}
	if !noKeys {
		l.checkMirrors(log)
		l.presentKey()
		l.expectEverywhere("count", fmt.Sprint(len(log)))
	}
}

// compare checks the jobs of one entrance. The application answers each operation with its position in the log, so a
// false confirmation shows as a result that two jobs share. A false denial, or a retry that is executed again, shows as
// a result that nobody was told. Only a call without a number whose answer was lost may leave such a result, and only
// one.
func compare(t *testing.T, jobs []*job, logged []string) {
	var problems []string
	untold := slices.Clone(logged)
	untraceable := 0
	for _, j := range jobs {
		untraceable += j.untraceable
		if j.problem != "" {
			problems = append(problems, fmt.Sprintf("job %d %s", j.index, j.problem))
		}

		for _, result := range j.results {
			if i := slices.Index(untold, result); i >= 0 {
				untold = slices.Delete(untold, i, i+1)
			} else {
				problems = append(problems, fmt.Sprintf("job %d was wrongly told the result %s", j.index, result))
			}
		}
	}
	if len(untold) > untraceable {
		problems = append(problems, fmt.Sprintf("nobody was told the results %v", untold))
	}

	if len(problems) > 0 {
		t.Errorf("the log holds %v, and:\n%s", logged, strings.Join(problems, "\n"))
		for _, j := range jobs {
			t.Logf("job %d:\n%s", j.index, &j.diary)
		}
	}
}
