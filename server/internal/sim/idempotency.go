package sim

import (
	"cmp"
	"crypto/ed25519"
	"fmt"
	"slices"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// In some scenarios, every request of the clients is an attempt at one of a few named writes. The checker does not
// predict the verdicts, because a key may be forgotten at any time after its retention. It checks what callers are
// promised instead (I70 to I73).

// keysPlan describes the clients' idempotency keys.
type keysPlan struct {
	keys   int // keys is the number of keys from which each client draws, or 0 if the clients use none.
	limits rules.KeyLimits

	// retentions lists what all clients but the first set their own retentions to, now and then.
	retentions []time.Duration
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

	reprieveUS int64  // reprieveUS is the time until which a gap in service protects the key.
	outlivedIn uint64 // outlivedIn is the first batch after which the key need not be remembered, or 0.
}

// keyHistory is the checker's record of the named writes.
type keyHistory struct {
	w          *world
	runs       map[namedWrite]*firstRun
	retentions map[string]idempotency.Retention // retentions holds those that have been set, by scope.
	expiring   map[string]bool                  // expiring holds the scopes in which a key has outlived its retention.
	revoked    map[string]bool                  // revoked holds the scopes that had no rights before the last batch.
	lastUS     int64
}

func newKeyHistory(w *world) keyHistory {
	return keyHistory{
		w: w, runs: map[namedWrite]*firstRun{}, retentions: map[string]idempotency.Retention{},
		expiring: map[string]bool{}, revoked: map[string]bool{},
	}
}

func (h *keyHistory) scopeOf(client string) string {
	if !h.w.plan.Limits.Signed {
		return ""
	}
	return request.NameOf(client)
}

func (h *keyHistory) retentionOf(scope string) idempotency.Retention {
	r := h.retentions[scope]
	r.Cluster = h.w.plan.keys.limits.WithDefaults().Retention
	return r
}

// followGrants gives the cluster's retention to the names that the last batch has granted again after a revocation.
func (h *keyHistory) followGrants(grants map[string]request.Grant) {
	for name, g := range grants { //maporder: each name is changed on its own
		if r := h.retentions[name]; h.revoked[name] && g.Rights != 0 && r.Own > 0 {
			h.retentions[name] = idempotency.Retention{Changes: r.Changes + 1}
		}
		h.revoked[name] = g.Rights == 0
	}
}

// age notes which keys need not be remembered any more in a batch.
func (h *keyHistory) age(x *consensus.Exec) {
	const gap, reprieve = 20 * time.Second, 10 * time.Minute
	afterGap := x.TimeUS-h.lastUS >= gap.Microseconds()
	h.lastUS = x.TimeUS

	for write, run := range h.runs { //maporder: each key is judged on its own
		if run.outlivedIn != 0 {
			continue
		}
		if afterGap && run.reprieveUS == 0 {
			run.reprieveUS = x.TimeUS + reprieve.Microseconds()
			h.w.cover.add("attempts: key reprieved")
		}

		if x.TimeUS >= max(run.timeUS+h.retentionOf(write.scope).InForce().Microseconds(), run.reprieveUS) {
			run.outlivedIn = x.N
			h.expiring[write.scope] = true
		}
	}
}

// setRetention executes a client's operation on its own retention, and returns the result.
func (h *keyHistory) setRetention(x *consensus.Exec, client string, op []byte) []byte {
	scope := h.scopeOf(client)
	change, _ := idempotency.ParseRetentionOp(op)
	before := h.retentionOf(scope)
	if change.Changes != before.Changes {
		h.w.cover.add("retentions: late change refused")
		return []byte(rules.Refusal(rules.RetentionChanged.Err(scope)))
	}

	after := idempotency.Retention{Own: change.Own, Cluster: before.Cluster, Changes: before.Changes + 1}
	h.retentions[scope] = after
	if after.InForce() < before.InForce() {
		h.w.cover.add("retentions: shortened")
		for write, run := range h.runs { //maporder: each key is changed on its own
			if write.scope == scope {
				run.reprieveUS = 0
			}
		}
		h.age(x)
	}
	return []byte(after.Result())
}

// makeAttempt turns a new request into an attempt, if the plan has keys.
func (c *client) makeAttempt(r *operation) {
	if c.w.plan.keys.keys == 0 {
		return
	}

	hist := &c.w.check.history
	if choices := c.w.plan.keys.retentions; len(choices) > 0 && c != c.w.clients[0] && c.w.rnd.IntN(6) == 0 {
		changes := hist.keys.retentionOf(hist.keys.scopeOf(c.name)).Changes
		op := idempotency.RetentionOp{Set: true, Own: choices[c.w.rnd.IntN(len(choices))], Changes: changes}

		// The engine verifies this signature itself, so it has to be a real one.
		secret := c.w.keys.client(c.name)
		signer := crypto.NewSigner(ed25519.NewKeyFromSeed(secret[8:]))
		signature := signer.Sign(clusterID, idempotency.TagRetention, op.Unsigned())
		op.Signature = signature[:]
		r.op = op.Bytes()
		return
	}

	key := c.w.rnd.IntN(c.w.plan.keys.keys)
	if len(c.w.plan.keys.retentions) > 0 && c == c.w.clients[0] {
		key = int(r.number) // Its keys never expire, so only new ones can show that its attempts are found stale.
	}
	r.op = fmt.Appendf(nil, "put k%d named%d", key%6, key)
	if c.w.rnd.IntN(10) == 0 {
		r.op = append(r.op, "-by-mistake"...)
	}

	// A real client asks the replicas for a recent batch.
	r.key = idempotency.Header{Key: idempotency.DigestOf(fmt.Sprint(key)), Since: uint64(len(hist.entries))}.Bytes()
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
				if choices := l.Plan.keys.retentions; len(choices) > 0 {
					limits.Retention = slices.Max(choices)
				}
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
	hist := &k.history.keys
	header := idempotency.HeaderOf(r)
	write := namedWrite{scope: hist.scopeOf(id.client), key: header.Key}

	verdict := idempotency.VerdictOf(firstResult(out, g, r.Number))
	first := hist.runs[write]
	k.w.cover.add("attempts: " + [...]string{"executed", "repeated", "reused", "full", "stale"}[verdict.Code])

	// The attempt must find its key if it was made during the retention. Only one that comes late may be stale instead.
	known := verdict.Code == idempotency.Repeated || verdict.Code == idempotency.Reused
	switch {
	case known:
		k.checkKnown(x, id, r, verdict, cmp.Or(first, &firstRun{}))
	case first != nil && (first.outlivedIn == 0 || (verdict.Code == 0 && header.Since < first.outlivedIn)):
		k.fail("I70", "batch %d does not know the key of %v, which was used at time %d", x.N, id, first.timeUS)
	case verdict.Code == idempotency.Stale && !hist.expiring[write.scope]:
		k.fail("I73", "batch %d finds %v stale, although none of that client's keys has expired", x.N, id)
	case verdict.Code == 0:
		if first != nil {
			k.w.cover.add("attempts: executed after expiry")
		}
		hist.runs[write] = &firstRun{request: id, op: string(r.Op), timeUS: x.TimeUS}
	}
	return verdict.Code
}

// checkKnown checks a verdict which says that an attempt's key has been used (I71).
func (k *checker) checkKnown(
	x *consensus.Exec, id requestKey, r *request.Request, v idempotency.Verdict, first *firstRun,
) {
	o := k.history.answers[first.request]
	switch {
	case o == nil, (v.Code == idempotency.Repeated) != (first.op == string(r.Op)):
		k.fail("I71", "batch %d gives %v the verdict %d, but its key belongs to %q", x.N, id, v.Code, first.op)
	case v.Code != idempotency.Repeated:
	case first.request != (requestKey{client: v.First.Client, number: v.First.Result.Number}), v.First.Result.N != o.n,
		o.n < x.N && !o.is(&v.First.Result):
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
