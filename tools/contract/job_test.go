//go:build linux

package contract

import (
	"context"
	"fmt"
	"strings"
	"time"
)

const (
	// callTimeout is the timeout of a call that is expected to get an outcome.
	callTimeout = time.Minute
	// maxCalls ends a job that is advised to try again for ever.
	maxCalls = 100
)

// A job wants its operation executed exactly once.
type job struct {
	lab      *lab
	entrance entrance
	index    int    // index counts the jobs of one entrance.
	id       uint64 // id is the client id after the key's name. POST /request allows only numbers.
	op       string

	timeout  time.Duration
	stored   string // stored is the request whose outcome the job does not know yet.
	calls    int
	instance int  // instance identifies the job's instance of a library, or is 0 if it has none.
	numbered bool // numbered is true once the job has chosen a number itself.

	// untraceable counts the calls without a number whose answers the job has not seen. Each may have been executed.
	untraceable int

	done      bool
	results   []string
	confirmed string // confirmed is the request that has given the latest result. Only a keyed caller provides it.
	problem   string
	diary     strings.Builder
}

// client returns the client id as the replicas see it.
func (j *job) client() string { return fmt.Sprintf("%s/%d", keyName, j.id) }

// prepare stores a request without sending it.
func (j *job) prepare() {
	a := j.entrance.caller.prepare(j.lab.ctx, j)
	fmt.Fprintf(&j.diary, "prepare: %+v\n", a)
	j.believe(a)
}

// call makes one call, and leaves it to the situation whether the job lives to see the answer.
func (j *job) call(ctx context.Context) answer {
	a := j.entrance.caller.send(ctx, j)
	fmt.Fprintf(&j.diary, "send: %+v\n", a)
	j.calls++
	return a
}

func (j *job) believe(a answer) {
	if a.traced {
		j.untraceable--
	}

	switch a.Verdict {
	case executed:
		j.results = append(j.results, a.Result)
		j.confirmed = a.Request
		j.stored = ""
		j.done = true
	case never:
		j.stored = ""
	case unknown:
		j.stored = a.Request
	default:
		j.giveUp(a.Message)
	}
}

func (j *job) giveUp(reason string) {
	j.problem = "gave up: " + reason
	j.done = true
}

// finish follows the answers' advice until the operation has been executed.
func (j *job) finish() {
	for attempt := 1; !j.done; attempt++ {
		if attempt > maxCalls || j.lab.ctx.Err() != nil {
			j.giveUp("the retries do not end")
			return
		}

		a := j.call(j.lab.ctx)
		j.believe(a)
		if a.Verdict == unknown {
			time.Sleep(time.Duration(attempt) * 20 * time.Millisecond)
		}
	}
}

// insist repeats the job's stored request while its outcome is unknown, and returns the last answer.
func (j *job) insist() answer {
	a := j.call(j.lab.ctx)
	for a.Verdict == unknown && j.calls < maxCalls {
		time.Sleep(time.Duration(j.calls) * 20 * time.Millisecond)
		a = j.call(j.lab.ctx)
	}
	return a
}

// timeOut makes a call that times out. On a slow machine, a short timeout may pass before the request exists, so the
// job tries ever longer ones. If such a call has sent something after all, the log will show it.
func (j *job) timeOut() {
	defer func() { j.timeout = callTimeout }()

	for j.timeout = 2 * time.Second; ; j.timeout *= 2 {
		a := j.call(j.lab.ctx)
		if a.Verdict == unknown || a.Verdict == executed || j.timeout > callTimeout {
			j.believe(a)
			return
		}
	}
}
