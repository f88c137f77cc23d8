//go:build linux

package contract

import (
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	// siteDelay is the one-way delay between the replicas. It is enough for them to ask for signatures with a write.
	siteDelay = 15 * time.Millisecond

	// Replica i listens on the host behindLinks+i. Its recorded address leads there through a link.
	behindLinks = 100
)

func TestEveryEntranceTellsTheTruthBetweenSites(t *testing.T) {
	m := mix{replicas: *source, clients: *source, distant: true}
	if *full {
		m.test(t)
		return
	}

	m.skipWithoutSources(t)
	m.testSituation(t, situation{name: "equal-operations", run: equalOperations}, false)
}

func halfUpgraded() mix {
	return mix{replicas: *source, oddReplicas: *release, clients: *source, distant: true}
}

func TestEveryEntranceTellsTheTruthBetweenSitesOfDifferentReleases(t *testing.T) {
	skipWithoutRelease(t)
	halfUpgraded().test(t)
}

func TestReplicasOfDifferentReleasesHaveNothingAgainstEachOther(t *testing.T) {
	skipWithoutRelease(t)
	halfUpgraded().testSituation(t, situation{name: "equal-operations", everyWay: true, run: func(l *lab) {
		before := l.complaints() // A replica may have warned of the peers that started after it.
		for range 3 {
			equalOperations(l)
		}

		for _, line := range l.complaints() {
			if !slices.Contains(before, line) {
				t.Error(line)
			}
		}
	}}, false)
}

func skipWithoutRelease(t *testing.T) {
	if *release == "" {
		t.Skip(`run this test with "bash .ci/run all contract"`)
	}
}

var (
	// complaint matches a warning in a log, or a metric that counts the faults of peers and is not zero.
	complaint = regexp.MustCompile(
		`(?m)^.* level=(WARN|ERROR) .*$|^pbft_(peer_dissent|peer_equivocations|rejected_messages)_total\S* [^0].*$`)

	// harmless matches the reasons for which the messages of correct peers are rejected too (docs/reference/metrics.md).
	harmless = regexp.MustCompile(`reason="(stale_vote|outside_window|wrong_view|not_ready|unsolicited)"`)
)

// complaints returns what the replicas have held against anybody so far.
func (l *lab) complaints() (all []string) {
	for i := range l.Procs {
		log, err := os.ReadFile(l.Path(fmt.Sprint("replica-", i, ".log")))
		l.must(err)
		var metrics string
		l.must(l.Get(l.ctx, i, "/metrics", &metrics))

		for _, line := range complaint.FindAllString(string(log)+metrics, -1) {
			if !harmless.MatchString(line) {
				all = append(all, fmt.Sprintf("replica %d: %s", i, line))
			}
		}
	}
	return all
}

// spread puts the replicas, which must not have started yet, at distant sites. Callers reach each without delay.
func (l *lab) spread(m mix) {
	if m.oddReplicas != "" {
		l.Programs["odd"] = program(l.t, m.oddReplicas, "pbftd")
	}
	l.ReplicaCommand = func(i int) []string {
		name := "pbftd"
		if m.oddReplicas != "" && i%2 == 1 {
			name = "odd"
		}
		return []string{name, "--listen", l.Address(behindLinks + i)}
	}

	for i := range l.Replicas {
		l.link(i, cluster.Port, 0)
		l.link(i, cluster.PeerPort, siteDelay)
	}
}

// link passes on the connections to a port of a replica, with a delay in each direction, until the test ends.
func (l *lab) link(replica, port int, delay time.Duration) {
	ln, err := net.Listen("tcp", fmt.Sprint(l.Address(replica), ":", port))
	l.must(err)
	l.t.Cleanup(testport.Delay(ln, fmt.Sprint(l.Address(behindLinks+replica), ":", port), delay))
}
