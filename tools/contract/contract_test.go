//go:build linux

package contract

import (
	"flag"
	"slices"
	"testing"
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
type mix struct {
	replicas, clients string
	// ownIDs gives every job a client id of its own. Otherwise, the jobs of an entrance share one.
	ownIDs bool
	// lacks names the situations that the older side is known not to settle.
	lacks []string
}

func TestEveryEntranceTellsTheTruth(t *testing.T) {
	mix{replicas: *headTree, clients: *headTree}.test(t)
}

func TestCurrentClientsWorkWithReleasedReplicas(t *testing.T) {
	mix{replicas: *releaseTree, clients: *headTree, lacks: []string{"closed-numbers"}}.test(t)
}

// The clients of 0.5 mistake equal operations under one id for each other, whichever replicas they talk to.
func TestReleasedClientsWorkWithCurrentReplicas(t *testing.T) {
	mix{
		replicas: *headTree,
		clients:  *releaseTree,
		ownIDs:   true,
		lacks:    []string{"closed-numbers", "changed-key"},
	}.test(t)
}

func (m mix) test(t *testing.T) {
	if m.replicas == "" || m.clients == "" {
		t.Skip(`this test needs the programs that "bash .ci/run all contract" builds`)
	}

	for _, s := range situations {
		if slices.Contains(m.lacks, s.name) || (s.slow && (!*full || m.isMixed())) {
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
	l := newLab(t, m, noKeys, s.settings)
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
// a result that nobody was told.
func compare(t *testing.T, jobs []*job, logged []string) {
	var told []string
	for _, j := range jobs {
		told = append(told, j.results...)
		if j.problem != "" {
			t.Errorf("job %d %s", j.index, j.problem)
		}
	}

	slices.Sort(told)
	slices.Sort(logged)
	if !slices.Equal(told, logged) {
		t.Errorf("the jobs were told the results %v, but the log holds %v", told, logged)
	}

	if t.Failed() {
		for _, j := range jobs {
			t.Logf("job %d:\n%s", j.index, &j.diary)
		}
	}
}
