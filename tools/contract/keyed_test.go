//go:build linux

package contract

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// A keyed caller names each write with an idempotency key, and repeats the same call until it gets an answer, as
// docs/api.md#retries says. It stores a request as nothing but that key. The function makes one call.
type keyed func(ctx context.Context, j *job, key string) answer

func (keyed) prepare(_ context.Context, j *job) answer {
	return answer{Verdict: unknown, Request: fmt.Sprint("invoice-", j.lab.lastNumber.Add(1))}
}

func (call keyed) send(ctx context.Context, j *job) answer {
	key := j.stored
	if key == "" {
		key = call.prepare(ctx, j).Request
	}

	a := call(ctx, j, key)
	a.Request = key
	if a.Verdict == never { // A caller with a key is never concerned with numbers.
		a.Verdict = failed
	}
	return a
}

// A poster makes one JSON or gRPC call.
type poster func(context.Context, endpoint, submission) answer

func viaProxy(post poster) keyed  { return post.withKey((*job).proxy) }
func atReplica(post poster) keyed { return post.withKey((*job).replica) }

func (post poster) withKey(to func(*job) endpoint) keyed {
	return func(ctx context.Context, j *job, key string) answer {
		server := to(j)
		server.key = key
		return post(ctx, server, submission{Op: []byte(j.op)}).confirming(key)
	}
}

// confirming returns a failure in place of a result whose response does not say that the key was honoured.
func (a answer) confirming(key string) answer {
	if a.Verdict == executed && a.body.IdempotencyKey != key {
		return failure(fmt.Errorf("the response does not confirm the idempotency key %s: %s", key, a.Message))
	}
	a.repeated = a.body.Repeated
	return a
}

func submitWithKey(ctx context.Context, j *job, key string) answer {
	a := j.pbft(ctx, "submit", "--json --idempotency-key "+key)
	switch {
	case a.exitCode == exitUnknown:
		a.Verdict = unknown
	case a.exitCode == exitRefused:
		a.reused = true
	case a.Verdict == executed:
		if err := json.Unmarshal([]byte(a.Result), &a.body); err != nil {
			return failure(err)
		}
		a.Result = a.body.Result
		a.repeated = a.body.Repeated
	}
	return a
}

// signWithKey signs the write afresh for every call.
func signWithKey(ctx context.Context, j *job, key string) answer {
	signed := j.sign(ctx, "--idempotency-key "+key)
	if signed.Verdict == failed {
		return signed
	}

	a := j.replica().submit(ctx, []byte(signed.Request))
	if strings.HasPrefix(a.Message, fmt.Sprint(http.StatusConflict, " ")) { // signing.md says to sign another.
		a.Verdict = unknown
	}
	return a.confirming(key)
}

// repeatElsewhere takes the key of each job's latest write to another entrance. The same operation must get the first
// result there, and a different one must be refused. The log later shows that neither was executed. Each
// situation has its own turn, so that together they try many pairs of entrances.
func (l *lab) repeatElsewhere(turn int) {
	all := slices.DeleteFunc(slices.Clone(l.jobs), func(jobs []*job) bool { return !jobs[0].entrance.isKeyed() })

	together(slices.Concat(all...), func(j *job) {
		// A whole crowd would only queue for its handshakes.
		if len(j.results) == 0 || j.problem != "" || j.index >= *jobCount {
			return
		}

		// The keyed entrances come first, so a job's id is its entrance's place among them.
		distance := 1 + (turn*(*jobCount)+j.index)%(len(all)-1)
		elsewhere := all[(int(j.id)+distance)%len(all)][0]
		again := func(op string) answer {
			other := &job{lab: l, entrance: elsewhere.entrance, index: j.index, id: elsewhere.id, op: op}
			other.timeout = callTimeout
			other.stored = j.confirmed
			return other.insist()
		}

		a := again(j.op)
		if a.Verdict != executed || !a.repeated || a.Result != j.results[len(j.results)-1] {
			j.problem = fmt.Sprintf("repeated its write at %s, and got %+v", elsewhere.entrance.name, a)
		}
		if j.index > 0 { // One refusal at each entrance is enough.
			return
		}
		if a := again("something else"); a.Verdict != failed || !a.reused {
			j.problem = fmt.Sprintf("gave its key to another operation at %s, and got %+v", elsewhere.entrance.name, a)
		}
	})
}
