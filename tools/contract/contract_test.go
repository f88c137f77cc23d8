//go:build linux

package contract

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// A tree is a directory that the script run has prepared. It holds the programs and libraries of one version.
var (
	headTree    = flag.String("head", "", "the `directory` with the version under test")
	releaseTree = flag.String("release", "", "the `directory` with the latest release")
	python      = flag.String("python", "/usr/bin/python3", "the `interpreter` for the Python library")
	full        = flag.Bool("full", false, "include the slow situations")
	jobCount    = flag.Int("jobs", 3, "the `number` of jobs at each entrance, at least 2")
)

// A mix says where the two sides come from. The proxy counts as a client.
type mix struct{ replicas, clients string }

func TestEveryEntranceTellsTheTruth(t *testing.T) {
	mix{replicas: *headTree, clients: *headTree}.test(t)
}

func TestCurrentClientsWorkWithReleasedReplicas(t *testing.T) {
	mix{replicas: *releaseTree, clients: *headTree}.test(t)
}

func TestReleasedClientsWorkWithCurrentReplicas(t *testing.T) {
	mix{replicas: *headTree, clients: *releaseTree}.test(t)
}

func (m mix) skipUnlessBuilt(t *testing.T) {
	if m.replicas == "" || m.clients == "" {
		t.Skip(`this test needs the programs that "bash .ci/run all contract" builds`)
	}
}

func (m mix) test(t *testing.T) {
	m.skipUnlessBuilt(t)

	for _, s := range situations {
		if s.slow && (!*full || m.isMixed()) {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			t.Run("keys", func(t *testing.T) { m.testSituation(t, s, false) })
			if !s.needsKeys && !m.isMixed() {
				t.Run("no-keys", func(t *testing.T) { m.testSituation(t, s, true) })
			}
		})
	}
}

func (m mix) isMixed() bool { return m.replicas != m.clients }

// testSituation takes all entrances through a situation together, so that they share the cluster and its outages.
func (m mix) testSituation(t *testing.T, s situation, noKeys bool) {
	l := newLab(t, m, cluster.Options{NoKeys: noKeys, Settings: []string{s.settings}})
	for _, e := range entrances {
		if e.noKeys == noKeys {
			l.addJobs(e, max(*jobCount, s.jobs, 2))
		}
	}

	s.run(l)
	l.each((*job).finish)

	logged := l.loggedResults()
	for _, jobs := range l.jobs {
		t.Run(jobs[0].entrance.name, func(t *testing.T) { compare(t, jobs, logged[jobs[0].op]) })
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
