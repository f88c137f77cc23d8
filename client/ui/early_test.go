//go:build !quick

package ui

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestTheDiagramTellsAnEarlyCommitFromThreePhases(t *testing.T) {
	const early, classic = "request pre-prepare prepare reply commit", "request pre-prepare prepare commit reply"
	for name, c := range map[string]struct {
		settings string
		down     bool
		phases   string
		delays   int64
	}{
		"all answer":  {"rules_version: 4\n", false, early, 4},
		"one is down": {"rules_version: 4\n", true, classic, 5},
		"turned off":  {"rules_version: 4\nearly_commit: off\n", false, classic, 5},
		"older rules": {"rules_version: 3\n", false, classic, 5},
	} {
		t.Run(name, func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) {
				const delay = 2 * time.Millisecond
				cluster := replicatest.StartSigned(t, 4, c.settings)
				testport.Spread(t, cluster.Config.Nodes, delay)
				l := newLab(t, cluster, nil)
				l.await("All 4 replicas are working")
				if c.down {
					cluster.StopReplica(2)
					l.await("working with 3 of 4 replicas")
				}
				for range 20 { // The replicas put their commits off only once all have been prompt.
					l.submit("before")
				}
				d := l.submit("hello")
				var phases []string
				for _, p := range d.Phases {
					phases = append(phases, p.Kind)
					if p.Kind == "reply" && p.End != c.delays*delay.Microseconds() {
						t.Errorf("the reply came after %d µs, want %d delays of %v", p.End, c.delays, delay)
					}
				}
				if got := strings.Join(phases, " "); got != c.phases || d.Partial {
					t.Errorf("the phases are %q and partial is %t, want all of %q", got, d.Partial, c.phases)
				}
				if words := fmt.Sprint(d.Summary, d.Marks, d.Notes); strings.Contains(words, "early") != (c.phases == early) {
					t.Errorf("the words do not fit the phases %q: %s", c.phases, words)
				}
				last := map[int]int64{}
				for _, m := range d.Marks { // They are listed as prepared, committed and executed.
					if m.At < last[m.Lane] {
						t.Errorf("replica %d is %s before its previous step: %v", m.Lane, m.Kind, d.Marks)
					}
					last[m.Lane] = m.At
				}
			})
		})
	}
}
