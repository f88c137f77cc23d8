//go:build !quick

package command

import (
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestStatusEndsWithAVerdictOutsideItsTable(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		r.wants(t, exitOK, "the cluster is healthy", "status", "--wait")

		for stopped, want := range []string{
			"the cluster is healthy: all 4 replicas are working, and they agree",
			"the cluster is not healthy: it is working with 3 of 4 replicas. One more failure would stop it",
			"the cluster is not healthy: only 2 of 4 replicas answered, and a quorum is 3",
		} {
			b := newTestbed("")
			b.main([]string{"status", "-c", r.file})
			if !strings.HasSuffix(b.stderr.String(), want+"\n") {
				t.Errorf("standard error is %q, want it to end with %q", &b.stderr, want)
			}
			if table := b.stdout.String(); !strings.HasPrefix(table, "INDEX") || strings.Count(table, "\n") != 5 {
				t.Errorf("standard output is not just a heading and four rows:\n%s", table)
			}

			r.StopReplica(3 - stopped)
		}
	})
}

func TestCommandsGiveEachReasonOnce(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 3")
		out := r.want(t, exitFailed, r.keyWith(t, "alice", "submit"), "status")
		if strings.Count(out, "right is missing") != 1 {
			t.Errorf("want the missing right explained once, got:\n%s", out)
		}

		for i := range 4 {
			r.StopReplica(i)
		}
		for line, most := range map[string]int{
			"status": 4, "status --wait": 4, "dump": 1, "grants": 1, "backup -": 1, "handover": 1,
		} {
			out := r.want(t, exitFailed, strings.Fields(line)...)
			if n := strings.Count(out, "connection refused"); n == 0 || n > most {
				t.Errorf("%s gives the reason %d times, want 1 to %d:\n%s", line, n, most, out)
			}
		}
	})
}
