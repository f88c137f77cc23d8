package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A proxy is a client that works for many callers. It signs the calls that arrive together as one group, whatever their
// sizes. Each write has an idempotency key, and now and then a caller repeats one at any proxy of the same name.

const (
	// proxyStream is the random stream that turns clients into proxies. Its value was chosen so that the seeds that
	// catch mutations get none.
	proxyStream = 48670

	// frameBytes is the size at which the Go client ends a group. callBytes allows for the encoding of one call.
	frameBytes = 64 << 10
	callBytes  = 128

	// One call in repeatEvery repeats one of the last repeatable writes of its name.
	repeatEvery = 16
	repeatable  = 32

	// mixedOpBytes bounds the operations of a client whose plan gives no size.
	mixedOpBytes = 400
)

// proxyPlan describes the callers of a proxy. ClientPlan.Window is their number, and ClientPlan.OpBytes is the size of
// their ordinary writes.
type proxyPlan struct {
	on          bool
	uploadBytes int // uploadBytes is the size of an upload.
	uploadEvery int // uploadEvery is the mean number of calls for each upload, or 0 if there are no uploads.
}

// callers is the state of a proxy's callers.
type callers struct {
	waiting []proxyCall // waiting holds the calls that have yet to be put into a group.
	recent  []proxyCall // recent holds the latest keyed writes of a name. Only the name's first client keeps them.
}

// A proxyCall is one call to a proxy. Only a repeat has its operation and its key from the start.
type proxyCall struct {
	size     int
	isUpload bool
	op       []byte
	key      idempotency.Digest
}

// drawProxies turns the streaming clients into proxies in half of the runs whose clients have keys, and in half of the
// overloads. Neighbouring proxies mostly share a name.
func drawProxies(p *Plan) {
	r := rand.New(rand.NewPCG(p.Seed, proxyStream))
	ordinary := p.Limits.Signed && p.Race.Kind == NoRace && p.Strain == NoStrain
	if r.IntN(2) == 0 || (!ordinary && p.Strain != Overload) {
		return
	}

	p.Limits.IdempotencyKeys = p.rulesVersion() >= rules.KeysSince
	if p.Strain == Overload {
		planProxyOverload(r, p)
		return
	}

	for i := range p.Clients {
		c := &p.Clients[i]
		c.sharesName = i > 0 && r.IntN(3) > 0
		if c.Mode == ModeStream {
			c.proxy = proxyPlan{on: true, uploadBytes: p.Limits.MaxBatchBytes * 5 / 8, uploadEvery: pick(r, 0, 4, 16)}
		}
	}
}

// planProxyOverload makes the two heavy clients of an overload proxies of one name. The second sends about as many
// bytes as before, but mixes its large values with small ones.
func planProxyOverload(r *rand.Rand, p *Plan) {
	p.Limits.Signed = true
	p.Clients[1].proxy.on = true

	mixed := p.Clients[1]
	mixed.sharesName = true
	mixed.proxy.uploadBytes = mixed.OpBytes
	mixed.proxy.uploadEvery = pick(r, 2, 4)
	mixed.OpBytes = 100
	mixed.Group = 2*mixed.proxy.uploadEvery - 1
	p.Clients[2] = mixed
}

// gatherCalls lets up to k callers call a proxy, and returns how many calls fit into its next group. Any other client
// sends all k requests.
func (c *client) gatherCalls(k int) int {
	if !c.plan.proxy.on {
		return k
	}
	for len(c.callers.waiting) < k {
		c.callers.waiting = append(c.callers.waiting, c.newCall())
	}

	room := min(frameBytes, c.w.plan.Limits.MaxBatchBytes) - 2*callBytes
	for i := range k {
		room -= callBytes + c.callers.waiting[i].size
		if room < 0 {
			return max(i, 1) // A large call makes a group of its own.
		}
	}
	return k
}

// newCall returns the next call of one of the proxy's callers.
func (c *client) newCall() proxyCall {
	w := c.w
	if recent := *c.recentWrites(); len(recent) > 0 && w.rnd.IntN(repeatEvery) == 0 {
		return pick(w.rnd, recent...)
	}
	if every := c.plan.proxy.uploadEvery; every > 0 && w.rnd.IntN(every) == 0 {
		w.cover.add("proxies: uploads")
		return proxyCall{size: c.plan.proxy.uploadBytes, isUpload: true}
	}
	return proxyCall{size: cmp.Or(c.plan.OpBytes, mixedOpBytes)}
}

// recentWrites returns the list of the latest keyed writes of the client's name.
func (c *client) recentWrites() *[]proxyCall {
	return &c.w.clientByName[request.NameOf(c.name)].callers.recent
}

// takeCall turns a proxy's new request into the oldest waiting call.
func (c *client) takeCall(r *operation) {
	if !c.plan.proxy.on {
		return
	}
	if c.plan.sharesName {
		c.w.cover.add("proxies: calls under a shared name")
	}

	call := c.callers.waiting[0]
	c.callers.waiting = c.callers.waiting[1:]
	label := fmt.Sprint(c.name, ".", r.number)
	switch {
	case call.op != nil:
		r.op = call.op
	case call.isUpload:
		r.op = append(fmt.Appendf(nil, "put k%d %s", r.number%6, label), bytes.Repeat([]byte{'v'}, call.size)...)
	}
	if !c.w.plan.Limits.IdempotencyKeys || !kvop.IsWrite(r.op) {
		return
	}

	if call.op == nil {
		call = proxyCall{size: len(r.op), op: r.op, key: idempotency.DigestOf(label)}
		recent := c.recentWrites()
		*recent = append((*recent)[max(len(*recent)+1-repeatable, 0):], call)
	}
	r.key = idempotency.Header{Key: call.key, Since: uint64(len(c.w.check.history.entries))}.Bytes()
	r.read = false
}
