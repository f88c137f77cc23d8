package sim

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/replies"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// client is a correct client. It keeps several requests outstanding, and accepts an answer once f+1 replicas
// agree on it. It sends overdue requests to all replicas, and complains if they remain unanswered.
type client struct {
	w     *world
	index int
	node  int    // node is the client's node number in the network.
	name  string // name is the client's id, which is NAME/INDEX if it shares the name of another.
	plan  ClientPlan

	session     uint64
	next        uint64
	outstanding []*operation // outstanding is sorted by request number.
	remaining   int          // remaining is the number of requests still to be issued.
	answered    int
	gateway     int // gateway is the replica that receives the client's calls.

	witnessing witnessing
	callers    callers

	lastValue string // lastValue is the last short result, which the next cas operation expects.

	views []uint64 // views holds the highest view that each replica has reported.
	view  uint64   // view is the highest view that f+1 replicas claim to have reached.

	blocks replies.Blocks
	ledger replies.Ledger
}

// operation is an outstanding request.
type operation struct {
	number   uint64
	group    request.GroupView // group is the group in which the request was first sent.
	after    uint64            // after is the value of checker.answeredUpTo when the request was issued.
	op       []byte
	read     bool   // read is set if the request is ordered as a read.
	key      []byte // key is set if the request is an attempt at a named write.
	issuedAt int64
	retryAt  int64 // retryAt is when to send the request to all replicas.
	backoff  int64
	resendAt int64 // resendAt is when to resend a refused request to the primary, or zero.
	tries    int
	refusals int
	replies  replies.Request
}

func newClient(w *world, i int) *client {
	c := &client{
		w: w, index: i, node: w.plan.slots() + i, name: w.plan.idOf(i), plan: w.plan.Clients[i],
		session: 1000 + uint64(i), next: uint64(i) * 1000, views: make([]uint64, w.plan.slots()),
	}
	c.remaining = c.plan.Requests
	return c
}

func (c *client) start() {
	c.gateway = c.w.rnd.IntN(c.w.plan.N)
	for p := c.w.plan; c.plan.OneReplica && (p.lies(c.gateway) || p.losesData(c.gateway)); {
		c.gateway = (c.gateway + 1) % p.N
	}
	c.w.after(c.w.randomDelay(c.plan.Pause), c.issueLoop)
	c.w.after(c.w.plan.Retry/4, c.retryLate)
	if c.bringsWitnesses() {
		c.w.after(checkEvery, c.checkPace)
	}
}

// idle reports whether all requests are answered.
func (c *client) idle() bool {
	return (c.remaining == 0 && len(c.outstanding) == 0) || c.plan.Mode == ModeFlood
}

// issueLoop issues a group, and schedules itself to run again after a random pause.
func (c *client) issueLoop() {
	if c.plan.Mode == ModeFlood {
		if c.w.now >= c.w.plan.End {
			return
		}
		c.flood()
	} else {
		c.issue()
	}
	c.w.after(1+c.w.rnd.Int64N(2*c.plan.Pause), c.issueLoop)
}

// issue sends a group of new requests, if the windows have room for any.
func (c *client) issue() {
	k := min(1+c.w.rnd.IntN(c.plan.Group), c.remaining, c.plan.Window-len(c.outstanding))
	if len(c.outstanding) > 0 {
		k = min(k, int(c.outstanding[0].number)+c.w.plan.ClientWindow-int(c.next))
	}
	if k <= 0 {
		return
	}
	k = c.gatherCalls(k)
	g := request.Group{Client: c.name, Session: c.session}
	for range k {
		r := &operation{
			number: c.next, op: c.operation(), after: c.w.check.answeredUpTo, issuedAt: c.w.now,
			backoff: c.w.plan.Retry, retryAt: c.w.now + c.w.plan.Retry,
		}
		r.read = c.sendsAsRead(r.number)
		c.makeAttempt(r)
		c.takeCall(r)
		c.next++
		req := r.request()
		if c.plan.Mode == ModePosted {
			req.ReplyURL = []byte(c.name)
		}
		g.Requests = append(g.Requests, req)
		c.outstanding = append(c.outstanding, r)
	}
	c.remaining -= k
	if c.plan.Mode != ModeStream {
		g.Session = request.SessionOfData(clusterID, g.Requests[0].Op)
		g.Origin = uint16(c.gateway) + 1
	}
	v := c.w.keys.signGroup(&g)
	for _, r := range c.outstanding[len(c.outstanding)-k:] {
		r.group = v
		c.w.check.issued(c, r, v.Session)
	}
	if c.withheld(v) {
		return
	}
	if c.plan.Mode == ModeStream {
		c.sendGroup(c.primary(), v, consensus.Source{})
		c.show(v)
	} else {
		c.call(v)
	}
}

func (c *client) primary() int { return c.w.primaryOf(c.w.latestEpoch(), c.view) }

func (c *client) sendGroup(to int, g request.GroupView, src consensus.Source) {
	c.w.net.carry(c.node, to, headerBytes+len(g.Raw), false, func() { c.w.hosts[to].submit(g, src) })
}

// call sends a request to one replica, which becomes its origin.
func (c *client) call(g request.GroupView) {
	to := c.gateway
	raw := g.WithOrigin(uint16(to) + 1)
	v := g.Rebase(raw)
	v.Origin = uint16(to) + 1
	c.w.net.carry(c.node, to, headerBytes+len(raw), false, func() { c.w.hosts[to].call(v, c.plan.Mode == ModePosted) })
}

// retryLate resends overdue requests, and complains if one of them has been retried several times.
func (c *client) retryLate() {
	c.w.after(c.w.plan.Retry/4, c.retryLate)
	if len(c.outstanding) == 0 || c.plan.Mode == ModeFlood {
		return
	}
	for _, r := range c.outstanding {
		if r.resendAt != 0 && c.w.now >= r.resendAt {
			r.resendAt = 0
			c.resend(r, c.primary(), consensus.Source{})
		}
	}
	complain := false
	for _, r := range c.outstanding {
		if c.w.now < r.retryAt {
			continue
		}
		r.retryAt = c.w.now + r.backoff
		r.backoff = min(2*r.backoff, 8*c.w.plan.Retry)
		r.tries++
		complain = complain || r.tries > 2
		c.w.cover.add("retries")
		if c.plan.Mode != ModeStream {
			if !c.plan.OneReplica {
				c.gateway = (c.gateway + 1) % c.w.plan.N
			}
			c.call(r.group)
			continue
		}
		for to := range c.w.hosts {
			c.resend(r, to, consensus.Source{Retry: true})
		}
	}
	if complain {
		c.complain()
	}
}

// resend sends a request again, alone or with its group.
func (c *client) resend(r *operation, to int, src consensus.Source) {
	if src.Retry && c.w.net.isBlocked(c.node, to) {
		return // Flow control is the only limit on retries, as in the first releases of the Go client.
	}
	g := r.group
	if g.Count > 1 && c.w.rnd.IntN(2) == 0 {
		alone := []request.Request{r.request()}
		g = c.w.keys.signGroup(&request.Group{Client: c.name, Session: c.session, Requests: alone})
	}
	c.sendGroup(to, g, src)
}

// complain asks all replicas for a view change.
func (c *client) complain() {
	c.w.cover.add("complaints")
	for _, h := range c.w.hosts {
		c.w.net.transmit(c.node, h.id, func() {
			h.enqueueInput(consensus.Input{Kind: consensus.InComplaint})
		})
	}
}

// flood issues plan.Requests requests, regardless of what became of earlier ones.
func (c *client) flood() {
	for k := c.plan.Requests; k > 0; k -= c.plan.Group {
		g := request.Group{Client: c.name, Session: c.session}
		for range min(k, c.plan.Group) {
			r := &operation{number: c.next, op: c.operation()}
			c.next++
			g.Requests = append(g.Requests, r.request())
			c.w.check.issued(c, r, c.session)
		}
		c.sendGroup(c.primary(), c.w.keys.signGroup(&g), consensus.Source{Retry: c.plan.Urgent})
	}
}

// find returns the outstanding request with the given number, or nil.
func (c *client) find(number uint64) *operation {
	if i := slices.IndexFunc(c.outstanding, func(r *operation) bool { return r.number == number }); i >= 0 {
		return c.outstanding[i]
	}
	return nil
}

// operation returns a random operation. Every value is written only once, so a result identifies the write
// that produced it.
func (c *client) operation() []byte {
	r := c.w.rnd
	if c.w.plan.Application == "log" {
		return fmt.Appendf(nil, "%s/%d", c.name, c.next)
	}
	if c.plan.OpBytes > 0 {
		return append(fmt.Appendf(nil, "put %s.%d ", c.name, c.next), bytes.Repeat([]byte{'v'}, c.plan.OpBytes)...)
	}
	key := r.IntN(6)
	value := fmt.Sprintf("%s.%d", c.name, c.next)
	if r.IntN(20) == 0 {
		value += fmt.Sprintf("%0300d", c.next) // This makes the value too long to be stored inline in a bucket.
	}
	switch r.IntN(10) {
	case 0, 1, 2, 3:
		return fmt.Appendf(nil, "put k%d %s", key, value)
	case 4:
		return fmt.Appendf(nil, "delete k%d", key)
	case 5:
		return fmt.Appendf(nil, "cas k%d %s %s", key, c.lastValue, value)
	case 6:
		return fmt.Appendf(nil, "nonsense k%d", key)
	default:
		return fmt.Appendf(nil, "get k%d", key)
	}
}
