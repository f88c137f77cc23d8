package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/message"
)

// maxAnswersPerSecond limits how many of a client's JSON retransmissions are relayed per second. Each relay asks all
// replicas to resend their stored results.
const maxAnswersPerSecond = 64

// onRequest admits or refuses a group from a client of this replica (protocol.md section 4.1).
func (r *Replica) onRequest(in *Input) {
	why := r.admitRequest(in)
	if in.Ticket != 0 {
		r.out.Admitted = append(r.out.Admitted, Admitted{Ticket: in.Ticket, Reason: why})
	}
}

func (r *Replica) admitRequest(in *Input) Reason {
	if !r.takesPart() || r.revoked.After(in.Source.Known, &in.Group) {
		return NotReady // If the client's rights may have changed, the host checks them again.
	}
	if !r.fitsBatch(&in.Group) {
		return BadRequest
	}
	c := r.pend.client(request.PendingID(&in.Group))
	defer r.pend.removeIdle(c)
	answered := len(r.out.Resends)
	open, known := r.sortRequests(c, Resend{Group: in.Group, Ticket: in.Ticket, Peer: -1, URL: true})
	if len(r.out.Resends) > answered && in.Source.JSON {
		r.relayForAnswers(in, c)
	}
	if len(open) > 0 {
		if why := r.checkQuota(c, open, &in.Group); why != OK {
			return why
		}
		g := r.pend.addGroup(c, in.Group, open, -1)
		r.passOn(g, in.Source)
	}
	if r.isPrimary() && !in.Source.Retry && !in.Source.Alone {
		return OK // A client sends all its requests to a new primary, which may already have them from backups.
	}
	for _, g := range known { // The client has sent these groups before.
		r.makeUrgent(g)
	}
	return OK
}

// passOn watches a client's new group, and relays it to the replicas that may not have it.
func (r *Replica) passOn(g *group, src Source) {
	g.since, g.arrived = r.serviceTime(), r.serviceTime()
	if src.Alone || !src.Retry { // Otherwise the primary probably has the group, so it can wait for the budget.
		r.watch(g)
	}
	if src.Retry {
		r.makeUrgent(g)
	}
}

// fitsBatch reports whether a group may go into a batch. A primary that queued any other group from a faulty peer
// would propose a batch that every backup must reject.
func (r *Replica) fitsBatch(g *request.GroupView) bool {
	return message.BodySize(g) <= r.c.Limits.MaxBatchBytes && g.Count <= r.c.Limits.MaxBatch && !r.misusesRescue(*g)
}

func (r *Replica) misusesRescue(g request.GroupView) bool {
	return r.c.RulesVersion < 3 && g.MisusesRescue(r.c.Admins, r.c.AdminQuorum <= 1)
}

// sortRequests classifies the requests in resend.Group. For closed requests, it asks the host to resend the results.
// It returns the numbers of new requests in open. The remaining requests are already pending, and it returns their
// groups in known. open is valid until the next call.
func (r *Replica) sortRequests(c *client, resend Resend) (open []uint64, known []*group) {
	var req request.Request
	p := &r.pend
	p.open = p.open[:0]
	for cur := resend.Group.Cursor(); cur.Next(&req); {
		if c.closed(req.Number) {
			again := resend
			again.Request = req
			again.URL = resend.URL && len(req.ReplyURL) > 0
			r.out.Resends = append(r.out.Resends, again)
		} else if g := c.pending.get(req.Number); g == nil {
			p.open = append(p.open, req.Number)
		} else if len(known) == 0 || known[len(known)-1] != g {
			known = append(known, g)
		}
	}
	return p.open, known
}

// relayForAnswers relays a JSON group to all replicas, so that they resend their stored results too. The client is
// listening to all of them.
func (r *Replica) relayForAnswers(in *Input, c *client) {
	if r.tick-c.answersAt >= r.timers.second {
		c.answers = 0
		c.answersAt = r.tick
	}
	size := len(in.Group.Raw)
	c.answers++
	if c.answers <= maxAnswersPerSecond && (size <= smallBytes || r.mayRelay()) {
		r.chargeRelay(size, r.c.N-1)
		r.send(Everyone, &message.Relay{Group: in.Group, Answer: true})
	}
}

// checkQuota checks the limits on what one client, and all clients of this replica, may have pending
// (protocol.md section 4.1). A backup admits only 1/N of the total, including what it watches for peers, so
// that the primary has room for everything that the backups watch.
func (r *Replica) checkQuota(c *client, open []uint64, g *request.GroupView) Reason {
	p := &r.pend
	size := len(g.Raw)
	if c.exceedsWindow(slices.Max(open), uint64(r.c.ClientWindow), r.lastCommitted) {
		return WindowExceeded
	}
	share := 1
	used := p.own
	if !r.isPrimary() {
		share = r.c.N
		used.requests += p.others.requests
		used.bytes += p.others.bytes
	}
	switch {
	case c.owner.bytes > 0 && c.owner.bytes+size > r.c.ClientPendingBytes:
		return ClientQuota
	case r.isModest(c, size):
	case r.hasWorkFor(c.owner, r.c.Timeout/4) && !r.mayOvertake(c.owner, g):
		return Overloaded
	case p.own.requests > 0 && !r.hasRoom(used, len(open), size, share), !r.admitsBacklog(c, size):
		return Overloaded
	}
	return OK
}

// isModest reports whether a group is small and its name has nothing else pending. Such a group is exempt from the
// shared quotas, so that others cannot lock out a light client or an administrator.
func (r *Replica) isModest(c *client, size int) bool {
	return r.c.Limits.Signed && c.owner.requests == 0 && size <= smallBytes
}

// hasRoom reports whether another group fits into 1/share of the limits on pending requests, of which used is
// already taken. The first group always fits.
func (r *Replica) hasRoom(used load, requests, size, share int) bool {
	return used.requests == 0 ||
		(used.requests+requests <= r.c.MaxPending/share && used.bytes+size <= r.c.MaxPendingBytes/share)
}

// watch forwards a group and starts waiting for it to be executed. The primary is accused if that takes too long.
func (r *Replica) watch(g *group) {
	r.forward(g)
	if g.watch == nil {
		if r.pend.watched.Len() == 0 {
			r.timers.progressed(r.tick)
		}
		g.watch, g.since = r.pend.watched.PushBack(g), r.serviceTime()
		g.ownerServed = g.client.owner.served
		if !r.isPrimary() {
			g.arrived = g.since // The primary may not have had it before.
		}
	}
}

// onRelay handles a group that another replica relays.
func (r *Replica) onRelay(from message.ReplicaID, m *message.Relay) {
	if !r.takesPart() || r.revoked.After(m.Known, &m.Group) {
		r.reject(from, NotReady, 0)
		return
	}
	if !r.fitsBatch(&m.Group) {
		r.reject(from, BadRequest, 0)
		return
	}
	c := r.pend.client(request.PendingID(&m.Group))
	defer r.pend.removeIdle(c)
	open, known := r.sortRequests(c, Resend{Group: m.Group, Peer: int(from), URL: m.Answer})
	if m.Answer {
		return // The peer is asking only for stored results.
	}
	for _, g := range known {
		// Watch known groups too. A faulty primary may have relayed them first, without the Watch flag.
		g.shared = true
		if m.Watch {
			r.watchForPeer(from, g)
		}
	}
	if len(open) == 0 {
		return
	}
	p := &r.peers[from]
	size := len(m.Group.Raw)
	watch := m.Watch && r.hasWatchQuota(from, &m.Group)
	if (!r.isModest(c, size) && (!r.hasRoom(p.load, len(open), size, r.c.N) || r.exceedsBacklog(p))) ||
		(m.Watch && !watch && !r.isPrimary()) { // The primary queues the group even if it cannot watch it.
		r.reject(from, PeerQuota, 0)
		return
	}
	g := r.pend.addGroup(c, m.Group, open, int(from))
	g.since, g.arrived = r.serviceTime(), r.serviceTime()
	p.requests += len(open)
	p.bytes += size
	if watch {
		r.watchForPeer(from, g)
	}
}

// hasWatchQuota reports whether a peer's quota of watched groups has room for a group.
func (r *Replica) hasWatchQuota(from message.ReplicaID, g *request.GroupView) bool {
	return r.hasRoom(r.peers[from].watched, g.Count, len(g.Raw), 2*r.c.N*r.c.N)
}

// watchForPeer watches a group at a peer's request, subject to that peer's quota.
func (r *Replica) watchForPeer(from message.ReplicaID, g *group) {
	if g.watch == nil {
		if !r.hasWatchQuota(from, &g.view) {
			r.reject(from, PeerQuota, 0)
			return
		}
		g.watchedFor = int(from)
		r.peers[from].watched.add(g, 1)
		r.pend.others.add(g, 1)
	}
	r.watch(g)
}

// requeuePending queues the pending requests again after a view change, and starts to forward the watched ones to
// the new primary, which may not have them.
func (r *Replica) requeuePending() {
	for e := r.pend.all.Front(); e != nil; e = e.Next() {
		r.pend.enqueue(e.Value.(*group))
	}
	r.resetAccounts()
	r.fetching.proposal = 0
	r.fetching.fetched = 0
	r.forwardAgain()
}
