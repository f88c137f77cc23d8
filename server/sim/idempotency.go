package sim

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/message"
)

// In some scenarios, every request of the clients is an attempt at one of a few named writes. The checker does not
// predict the verdicts, because a key may be forgotten at any time after its retention. It checks what callers are
// promised instead (I70 to I72).

// keysPlan describes the clients' idempotency keys.
type keysPlan struct {
	keys   int // keys is the number of keys from which each client draws, or 0 if the clients use none.
	limits rules.KeyLimits
}

// A namedWrite is a key within its scope.
type namedWrite struct {
	scope string
	key   idempotency.Digest
}

// A firstRun is the latest execution of a named write.
type firstRun struct {
	request requestKey
	op      string
	timeUS  int64
}

// keyHistory is the checker's record of the named writes.
type keyHistory struct {
	madeAtUS map[requestKey]int64 // madeAtUS holds the agreed time at which each attempt was made.
	runs     map[namedWrite]firstRun
}

// makeAttempt turns a new request into an attempt, if the plan has keys.
func (c *client) makeAttempt(r *operation) {
	if c.w.plan.keys.keys == 0 {
		return
	}

	key := c.w.rnd.IntN(c.w.plan.keys.keys)
	r.op = fmt.Appendf(nil, "put k%d named%d", key%6, key)
	if c.w.rnd.IntN(10) == 0 {
		r.op = append(r.op, "-by-mistake"...)
	}

	// A real client asks the replicas for a recent batch.
	hist := &c.w.check.history
	r.key = idempotency.Header{Key: idempotency.DigestOf(fmt.Sprint(key)), Since: uint64(len(hist.entries))}.Bytes()
	hist.keys.madeAtUS[requestKey{client: c.name, number: r.number}] = hist.lastUS
}

// withheld reports whether a liar takes a new group, and never answers it. Its client then gives the attempts up.
func (c *client) withheld(g request.GroupView) bool {
	if c.w.plan.keys.keys == 0 || c.w.rnd.IntN(5) > 0 {
		return false
	}

	for _, l := range c.w.liars.Liars {
		for _, b := range l.behaviours {
			if w, ok := b.(*withholding); ok {
				limits := l.Plan.keys.limits
				delay := c.w.rnd.Int64N((limits.Retention + 3*limits.Grace()).Microseconds())
				w.held = append(w.held, heldGroup{group: g, dueAt: c.w.now + delay})
				c.outstanding = c.outstanding[:len(c.outstanding)-g.Count]
				return true
			}
		}
	}
	return false
}

const withholdsAttempts = "B90 withholds attempts"

// keyRegistry lists the behaviours that only scenarios with idempotency keys choose.
var keyRegistry = []registered{{withholdsAttempts, func() layers { return layers{&withholding{}} }}}

// withholding keeps the attempts that are sent to it, and relays them when their keys may have expired. (B90)
type withholding struct {
	Honest
	held []heldGroup
}

type heldGroup struct {
	group request.GroupView
	dueAt int64
}

func (w *withholding) Tick(l *Liar) {
	w.held = slices.DeleteFunc(w.held, func(h heldGroup) bool {
		if h.dueAt <= l.w.now {
			l.countLie("B90 attempt replayed")
			l.Broadcast(&message.Relay{Group: h.group, Watch: true})
		}
		return h.dueAt <= l.w.now
	})
}

// verdictOn returns the engine's verdict on a request whose number was unused, and checks it.
func (k *checker) verdictOn(
	x *consensus.Exec, out *execution.Output, g *request.GroupView, r *request.Request,
) idempotency.Code {
	if r.Key == nil {
		return 0
	}

	id := requestKey{client: string(g.Client), number: r.Number}
	write := namedWrite{key: idempotency.HeaderOf(r).Key}
	if k.w.plan.Limits.Signed {
		write.scope = id.client
	}

	hist := &k.history.keys
	verdict := idempotency.VerdictOf(firstResult(out, g, r.Number))
	first, ran := hist.runs[write]
	k.w.cover.add("attempts: " + [...]string{"executed", "repeated", "reused", "full", "stale"}[verdict.Code])

	// The attempt must find its key if it was made during the retention. Only one that comes late may be stale instead.
	keptUntilUS := first.timeUS + k.w.plan.keys.limits.Retention.Microseconds()
	known := verdict.Code == idempotency.Repeated || verdict.Code == idempotency.Reused
	switch {
	case known:
		k.checkKnown(x, id, r, verdict, first)
	case ran && (x.TimeUS < keptUntilUS || (verdict.Code == 0 && hist.madeAtUS[id] < keptUntilUS)):
		k.fail("I70", "batch %d does not know the key of %v, which was used at time %d", x.N, id, first.timeUS)
	case verdict.Code == 0:
		if ran {
			k.w.cover.add("attempts: executed after expiry")
		}
		hist.runs[write] = firstRun{request: id, op: string(r.Op), timeUS: x.TimeUS}
	}
	return verdict.Code
}

// checkKnown checks a verdict which says that an attempt's key has been used (I71).
func (k *checker) checkKnown(
	x *consensus.Exec, id requestKey, r *request.Request, v idempotency.Verdict, first firstRun,
) {
	o := k.history.answers[first.request]
	switch {
	case o == nil, (v.Code == idempotency.Repeated) != (first.op == string(r.Op)):
		k.fail("I71", "batch %d gives %v the verdict %d, but its key belongs to %q", x.N, id, v.Code, first.op)
	case v.Code != idempotency.Repeated:
	case first.request != (requestKey{client: v.First.Client, number: v.First.Result.Number}), v.First.Result.N != o.n,
		o.n < x.N && !bytes.Equal(v.First.Result.Value, o.value):
		k.fail("I71", "batch %d answers %v with %+v, but the first execution was %v", x.N, id, v.First, first.request)
	case o.n == x.N:
		k.w.cover.add("attempts: repeated in one batch")
	case k.history.entries[o.n-1].view != x.View:
		k.w.cover.add("attempts: repeated in another view")
	}
}

// checkKeyMemory checks that the keys stay within their memory (I72).
func (k *checker) checkKeyMemory(h *host) {
	const leastCharge = 90 // No key is charged fewer bytes.
	if p := k.w.plan.keys; p.keys > 0 {
		if keys := h.engine.Capacity().IdempotencyKeys; keys*leastCharge > p.limits.WithDefaults().Memory {
			k.fail("I72", "replica %d remembers %d keys in %d bytes", h.id, keys, p.limits.Memory)
		}
	}
}

// firstResult returns the first outcome that a batch has for a request.
func firstResult(out *execution.Output, g *request.GroupView, number uint64) *request.Result {
	for _, b := range out.Blocks {
		i := slices.IndexFunc(b.Results, func(r request.Result) bool { return r.Number == number })
		if b.Client == string(g.Client) && b.Session == g.Session && i >= 0 {
			return &b.Results[i]
		}
	}
	return &request.Result{}
}
