package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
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

// admitRequest handles each request of a client's group. It has the result resent if the request is closed, makes it
// pending if it is new, and treats it as a retry if it is pending already.
func (r *Replica) admitRequest(in *Input) Reason {
	if !r.takesPart() || r.revoked.After(in.Source.Known, &in.Group) {
		return NotReady // If the client's rights may have changed, the host checks them again.
	}
	if !r.fitsBatch(&in.Group) {
		return BadRequest
	}

	// Looking a client up creates its entry. A refused group must not leave one behind, or made-up ids could fill the
	// memory.
	client := r.pend.client(request.PendingID(&in.Group))
	defer r.pend.removeIdle(client)

	// Stored results are resent even if the rest of the group is refused. A JSON client may retry at just one replica,
	// but needs the answers of f+1.
	resendsBefore := len(r.out.Resends)
	open, known := r.sortRequests(client, Resend{Group: in.Group, Ticket: in.Ticket, Peer: -1, URL: true})
	if len(r.out.Resends) > resendsBefore && in.Source.JSON {
		r.relayForAnswers(in, client)
	}

	if len(open) > 0 {
		if why := r.checkQuota(client, open, &in.Group); why != OK {
			return why
		}
		g := r.pend.addGroup(client, in.Group, open, -1)
		r.passOn(g, in.Source)
	}

	// A client sends all its requests to a new primary, which may already have them from backups. Such a duplicate is
	// no sign of trouble.
	if r.isPrimary() && !in.Source.Retry && !in.Source.Alone {
		return OK
	}

	// Any other duplicate means that the client is still waiting, perhaps because the primary is ignoring it.
	for _, g := range known {
		r.makeUrgent(g)
	}
	return OK
}

// passOn arranges for a client's new group to be watched, and relayed to the replicas that may not have it.
func (r *Replica) passOn(g *group, src Source) {
	g.since = r.serviceTime()
	g.arrived = g.since

	// Watching a group forwards it at once. If it is a retry from a client that also talks to the other replicas, the
	// primary probably has it, so it can wait for the relay budget in makeUrgent.
	if src.Alone || !src.Retry {
		r.watch(g)
	}
	if src.Retry {
		r.makeUrgent(g)
		return
	}

	if r.isWary() {
		r.show(g)
	}
	r.bypassDeadLink(g)
}

// fitsBatch reports whether a group may go into a batch. A primary that queued any other group from a faulty peer
// would propose a batch that every backup must reject.
func (r *Replica) fitsBatch(g *request.GroupView) bool {
	return message.BodySize(g) <= r.c.Limits.MaxBatchBytes && g.Count <= r.c.Limits.MaxBatch && !r.misusesRescue(*g) &&
		!r.citesTooEarly(*g)
}

// citesTooEarly reports whether g holds a grant that cites a revision, although the current rules have none. Replicas
// that know only these rules take such a group for malformed.
func (r *Replica) citesTooEarly(g request.GroupView) bool {
	return r.c.RulesVersion < rules.OwnClientsSince && request.CitesRevision(g)
}

// misusesRescue reports whether g holds a rescue operation that its signer is not allowed to submit under the current
// rules. Every replica must judge this alike, or a correct primary could propose what its backups refuse.
func (r *Replica) misusesRescue(g request.GroupView) bool {
	return r.c.RulesVersion < 3 && g.MisusesRescue(r.c.Admins, r.c.AdminQuorum <= 1)
}

// sortRequests classifies the requests in resend.Group. For closed requests, it asks the host to resend the results.
// It returns the numbers of new requests in open. The remaining requests are already pending, and it returns their
// groups in known. open is valid until the next call.
func (r *Replica) sortRequests(c *client, resend Resend) (open []uint64, known []*group) {
	pend := &r.pend
	pend.open = pend.open[:0]

	var req request.Request
	for cur := resend.Group.Cursor(); cur.Next(&req); {
		if c.closed(req.Number) {
			again := resend
			again.Request = req
			again.URL = resend.URL && len(req.ReplyURL) > 0
			r.out.Resends = append(r.out.Resends, again)
		} else if g := c.pending.get(req.Number); g == nil {
			pend.open = append(pend.open, req.Number)
		} else if len(known) == 0 || known[len(known)-1] != g {
			// Neighbouring requests usually belong to the same group, which is listed once for all of them.
			known = append(known, g)
		}
	}

	return pend.open, known
}

// relayForAnswers relays a JSON group to all replicas, so that they resend their stored results too. The client is
// listening to all of them.
func (r *Replica) relayForAnswers(in *Input, c *client) {
	if r.tick-c.answersAt >= r.timers.second {
		c.answers = 0
		c.answersAt = r.tick
	}

	// One retry makes work for every replica, so the number of relays is limited, and large ones need the budget too.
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
func (r *Replica) checkQuota(client *client, open []uint64, g *request.GroupView) Reason {
	if client.exceedsWindow(slices.Max(open), uint64(r.c.ClientWindow), r.lastCommitted) {
		return WindowExceeded
	}

	pend := &r.pend
	share := 1
	used := pend.own
	if !r.isPrimary() {
		share = r.c.N
		used.requests += pend.others.requests
		used.bytes += pend.others.bytes
	}

	size := len(g.Raw)
	switch {
	case client.owner.bytes > 0 && client.owner.bytes+size > r.c.ClientPendingBytes:
		// An owner's first group is exempt, or one that is larger than the quota could never be submitted.
		return ClientQuota
	case r.isModest(client, size):
		return OK
	case r.hasWorkFor(client.owner, r.c.Timeout/4) && !r.mayOvertake(client.owner, g):
		// The group would wait too long behind its owner's expensive requests.
		return Overloaded
	case pend.own.requests > 0 && !r.hasRoom(used, len(open), size, share):
		// The first group is exempt, so that what is watched for peers cannot lock this replica's own clients out.
		return Overloaded
	case !r.admitsBacklog(client, size):
		// There is memory for the group, but it would wait for so long that the primary would look faulty.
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
	if g.watch != nil {
		return // Its timer keeps running, or retries would postpone the deadline for ever.
	}

	// The first watched group gives the primary a whole timeout, however long ago the last batch was executed.
	if r.pend.watched.Len() == 0 {
		r.timers.progressed(r.tick)
	}

	if isSmall(&g.view) {
		r.forgetJumpsAbove(g.client, g.view.FirstNumber())
	}

	g.watch = r.pend.watched.PushBack(g)
	g.since = r.serviceTime()
	g.ownerServed = g.client.owner.served
	if !r.isPrimary() {
		g.arrived = g.since // The primary may not have had it before.
		r.startTiming(g)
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

	client := r.pend.client(request.PendingID(&m.Group))
	defer r.pend.removeIdle(client)

	open, known := r.sortRequests(client, Resend{Group: m.Group, Peer: int(from), URL: m.Answer})
	if m.Answer {
		return // The peer is asking only for stored results.
	}

	// Whatever becomes of the group below, the peer expects it to go before its client's later numbers.
	defer r.keepReminder(from, client, m)

	// Known groups are watched too. A faulty primary may have relayed them first, without the Watch flag, and could
	// otherwise ignore them unpunished.
	for _, g := range known {
		g.shared = true
		if m.Watch {
			r.watchForPeer(from, g)
		}
	}
	if len(open) == 0 {
		return
	}

	// Each peer has a share of its own, so that a faulty one cannot crowd out the requests that the others relay.
	sender := &r.peers[from]
	size := len(m.Group.Raw)
	overQuota := !r.isModest(client, size) &&
		(!r.hasRoom(sender.load, len(open), size, r.c.N) || r.exceedsBacklog(sender))

	// A backup has no use for a group that it is asked to watch but cannot. The primary can still order it.
	watch := m.Watch && r.hasWatchQuota(from, &m.Group)
	useless := m.Watch && !watch && !r.isPrimary()
	if overQuota || useless {
		r.reject(from, PeerQuota, 0)
		return
	}

	g := r.pend.addGroup(client, m.Group, open, int(from))
	g.since = r.serviceTime()
	g.arrived = g.since
	sender.requests += len(open)
	sender.bytes += size

	if watch {
		r.watchForPeer(from, g)
	}
}

// hasWatchQuota reports whether a peer's quota of watched groups has room for a group.
func (r *Replica) hasWatchQuota(from message.ReplicaID, g *request.GroupView) bool {
	// Watched groups are forwarded to the primary, where this replica has a share of 1/N. With 1/(2N*N) each, all peers
	// together take about half of that share.
	return r.hasRoom(r.peers[from].watched, g.Count, len(g.Raw), 2*r.c.N*r.c.N)
}

// watchForPeer watches a group at a peer's request, subject to that peer's quota.
func (r *Replica) watchForPeer(from message.ReplicaID, g *group) {
	// A group that is already being watched costs the peer nothing.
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
	// This includes the groups that this replica has proposed. If the new view has kept their batch, they may be
	// ordered twice, which is harmless because execution skips duplicates.
	for e := r.pend.all.Front(); e != nil; e = e.Next() {
		r.pend.enqueue(e.Value.(*group))
	}
	r.resetAccounts()

	// How far the previous primary's proposals had got says nothing about those of the new one.
	r.fetching.proposal = 0
	r.fetching.fetched = 0

	r.forwardAgain()
}
