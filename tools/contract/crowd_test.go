//go:build linux

package contract

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const crowd = 200

// Each caller has an operation of its own, so the log shows exactly whose write was lost or doubled.
func TestACrowdWritesWithoutNumbers(t *testing.T) {
	m := mix{replicas: *headTree, clients: *headTree}
	m.skipUnlessBuilt(t)

	for name, noKeys := range map[string]bool{"keys": false, "no-keys": true} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, m, cluster.Options{NoKeys: noKeys})
			for _, j := range l.runCrowd("healthy", func() {}) {
				if j.calls != 1 || len(j.results) != 1 {
					t.Errorf("job %d needed more than one call:\n%s", j.index, &j.diary)
				}
			}

			if !noKeys {
				l.runCrowd("killed proxy", l.killProxy)
				l.startProxy()
			}
			l.runCrowd("killed primary", l.Procs[l.status(0).Primary].Kill)
		})
	}
}

// runCrowd has all jobs call at once, and calls strike once a tenth have their answers. A job retries only if it
// has been told how.
func (l *lab) runCrowd(name string, strike func()) []*job {
	callers := []automatic{{post: postOriginal}, {post: postJSON}, {post: callGRPC}}
	jobs := make([]*job, crowd)
	for i := range jobs {
		c := callers[i%len(callers)]
		c.proxied = !l.NoKeys
		jobs[i] = &job{lab: l, entrance: entrance{caller: c}, index: i, op: fmt.Sprint(name, " ", i), timeout: callTimeout}
	}

	var answered, confirmed atomic.Int32
	together(jobs, func(j *job) {
		j.believe(j.call(l.ctx))
		if answered.Add(1) == crowd/10 {
			strike()
		}

		if j.stored != "" {
			j.finish()
		}
		confirmed.Add(int32(len(j.results)))
	})

	logged := l.loggedResults()
	executions := 0
	for _, j := range jobs {
		compare(l.t, []*job{j}, logged[j.op])
		executions += len(logged[j.op])
	}
	l.t.Logf("%s: %d callers, %d confirmations, %d executions", name, crowd, confirmed.Load(), executions)
	return jobs
}
