//go:build linux

package contract

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const crowd = 200

func TestACrowdWritesWithIdempotencyKeys(t *testing.T) {
	testCrowd(t, func(post poster, proxied bool) caller {
		if proxied {
			return viaProxy(post)
		}
		return atReplica(post)
	})
}

func TestACrowdWritesWithoutNumbers(t *testing.T) {
	skipInTheGate(t)
	testCrowd(t, func(post poster, proxied bool) caller { return automatic{post: post, proxied: proxied} })
}

// testCrowd gives each caller an operation of its own, so the log shows exactly whose write was lost or doubled.
func testCrowd(t *testing.T, newCaller func(post poster, proxied bool) caller) {
	for name, noKeys := range map[string]bool{"keys": false, "no-keys": true} {
		t.Run(name, func(t *testing.T) {
			if noKeys {
				skipInTheGate(t)
			}

			var callers []caller
			for _, post := range []poster{postRequest, postJSON, callGRPC} {
				callers = append(callers, newCaller(post, !noKeys))
			}

			l := newLab(t, current(), cluster.Options{NoKeys: noKeys})
			for _, j := range l.runCrowd("healthy", callers, func() {}) {
				if j.calls != 1 || len(j.results) != 1 {
					t.Errorf("job %d needed more than one call:\n%s", j.index, &j.diary)
				}
			}

			if !noKeys {
				l.runCrowd("killed proxy", callers, l.killProxy)
			}
			l.runCrowd("killed primary", callers, l.Procs[l.status(0).Primary].Kill)
		})
	}
}

// runCrowd has all jobs call at once, and calls strike once a tenth have their answers. A job then retries if it knows
// how, through a new proxy if the old one was killed.
func (l *lab) runCrowd(name string, callers []caller, strike func()) []*job {
	jobs := make([]*job, crowd)
	for i := range jobs {
		e := entrance{caller: callers[i%len(callers)]}
		jobs[i] = &job{lab: l, entrance: e, index: i, op: fmt.Sprint(name, " ", i), timeout: callTimeout}
	}

	var answered atomic.Int32
	together(jobs, func(j *job) {
		j.believe(j.call(l.ctx))
		if answered.Add(1) == crowd/10 {
			strike()
		}
	})

	if !l.NoKeys && l.proxy.MayEnd.Load() {
		l.startProxy()
	}
	together(jobs, func(j *job) {
		if j.stored != "" {
			j.finish()
		}
	})

	logged := l.dump().results()
	var confirmed, executions int
	for _, j := range jobs {
		compare(l.t, []*job{j}, logged[j.op])
		confirmed += len(j.results)
		executions += len(logged[j.op])
	}
	l.t.Logf("%s: %d callers, %d confirmations, %d executions", name, crowd, confirmed, executions)
	return jobs
}
