package consensus

import (
	"bytes"
	"container/list"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

// pending holds the requests that are waiting to be executed (S18), and their clients. Requests are queued and
// proposed in groups but executed one by one, so a group is removed once all its requests are closed.
type pending struct {
	c       *Config
	clients map[string]*client // clients is keyed by request.PendingID.
	owners  map[string]*owner  // owners holds the shared owners, keyed by name.

	load        // The embedded load covers all groups.
	own    load // own covers the groups from this replica's clients.
	others load // others covers the groups that are watched on behalf of a peer.

	ownOwners int // ownOwners is the number of owners with groups in own.
	ownSmall  int // ownSmall is the number of bytes in own that belong to groups of at most smallBytes.

	spareSlots spareTables         // spareSlots holds unused tables for client.pending.
	selected   []request.GroupView // selected is scratch space for selectGroups.
	open       []uint64            // open is scratch space for sortRequests.
	counted    map[groupID]bool    // counted is scratch space for countService.

	all         list.List     // all holds every *group, oldest first unless excuseCostly has moved it.
	watched     list.List     // watched holds each *group whose execution this replica awaits, oldest first.
	timed       list.List     // timed holds each watched *group that the pace check times, oldest first.
	nextForward *list.Element // nextForward is the next element of watched to forward to the primary, or nil.
	active      list.List     // active holds each *owner with queued groups, in round-robin order.
	ready       load          // ready covers the queued groups, which are those not yet proposed.
	held        []*owner      // held holds the owners that had to sit out the last batch.
	costly      []*owner      // costly holds the owners that were costly when the last batch was executed.
	pacer       cputime.Pacer
	relays      relayBudget
}

// load is the total number of requests and bytes in a set of groups.
type load struct{ requests, bytes int }

// add adds g if sign is 1, and subtracts it if sign is -1.
func (l *load) add(g *group, sign int) {
	l.requests += sign * g.view.Count
	l.bytes += sign * len(g.view.Raw)
}

// proposals is a load that also counts its groups, each of which has a signature to verify.
type proposals struct {
	load
	groups int
}

func (p *proposals) add(g *group, sign int) {
	p.load.add(g, sign)
	p.groups += sign
}

// group is a pending group of requests from one client.
type group struct {
	view        request.GroupView
	client      *client
	open        int    // open is the number of its requests that are still pending.
	urgent      bool   // urgent reports whether all replicas should watch it, usually because it was retried.
	urgentAt    uint64 // urgentAt is the tick at which it became urgent.
	broadcastAt uint64 // broadcastAt is the tick at which all replicas were last asked to watch it.
	relayedAt   uint64 // relayedAt is the tick at which it was last sent to the primary.
	excuses     int    // excuses is how many of its maxExcuses timer restarts have been used up.
	ownerServed uint64 // ownerServed is the value of owner.served when that timer last started.
	tries       uint   // tries is the number of times that it was resent to the primary.
	watchedFor  int    // watchedFor is the peer that asked for it to be watched and whose quota it uses, or -1.
	forwarded   bool   // forwarded reports whether it was sent to the current primary.
	since       uint64 // since is the Replica.serviceTime at which it arrived or its fairness timer started.
	arrived     uint64 // arrived is like since, but is not affected by excuses.
	shared      bool   // shared reports whether a peer has relayed it while it was pending.
	proposed    uint64 // proposed is the batch in which this replica proposed it in this view, or 0.
	from        int    // from is the peer that relayed it, or -1 if it came from a client of this replica.

	timed        *list.Element // timed is its element in pending.timed, or nil.
	timedSince   uint64        // timedSince is the serviceTime at which the pace check's clock last started.
	ownerOrdered uint64        // ownerOrdered is the value of owner.ordered at that time.
	offeredAt    uint64        // offeredAt is the serviceTime at which it was last offered to the primary, or 0.
	dueBatch     uint64        // dueBatch was the last committed batch when it was found to be passed over, or 0.

	age   *list.Element // age is its element in pending.all.
	watch *list.Element // watch is its element in pending.watched, or nil if it is not watched.
	place *list.Element // place is its element in owner.queue, or nil if it is not queued.

	straggles int // straggles is its index in order.stragglers plus one, or 0.

	unannounced *list.Element // unannounced is its element in owner.unannounced, or nil.
}

// oldest returns the watched group whose fairness timer has been running longest, or nil.
func (p *pending) oldest() *group {
	if e := p.watched.Front(); e != nil {
		return e.Value.(*group)
	}
	return nil
}

// addGroup adds and queues a group. open holds the numbers of its requests that become pending.
func (p *pending) addGroup(client *client, view request.GroupView, open []uint64, from int) *group {
	g := &group{view: view, client: client, open: len(open), from: from, watchedFor: -1}

	// Without pending requests, the client's bounds are left over from earlier ones.
	if client.pending.count == 0 {
		client.minPending = open[0]
		client.minUnordered = open[0]
		client.order.maxQueued = 0
	}
	for _, x := range open {
		client.pending.put(x, g, &p.spareSlots)
		client.minPending = min(client.minPending, x)
		client.minUnordered = min(client.minUnordered, x)
	}

	p.requests += len(open)
	p.bytes += len(view.Raw)

	// A relayed group counts against the quota of its peer instead, which onRelay charges.
	if from < 0 {
		p.own.requests += len(open)
		p.own.bytes += len(view.Raw)
		if client.owner.bytes == 0 {
			p.ownOwners++
		}
		if len(view.Raw) <= smallBytes {
			p.ownSmall += len(view.Raw)
		}
		client.bytes += len(view.Raw)
		client.owner.bytes += len(view.Raw)
	}

	g.age = p.all.PushBack(g)
	client.owner.requests += len(open)

	// Backups queue their groups too, since any of them may become the primary.
	p.enqueue(g)
	return g
}

// enqueue queues a group to be proposed.
func (p *pending) enqueue(g *group) {
	if g.place != nil || g.open == 0 {
		return
	}

	p.ready.requests += g.view.Count
	p.ready.bytes += len(g.view.Raw) + 4

	// A proposed group returns to the queue when the view or the epoch changes. Its batch may have been discarded, so
	// its requests count as unordered again.
	client := g.client
	if g.proposed != 0 {
		g.proposed = 0
		client.minUnordered = client.minPending
		client.owner.flying.add(g, -1)
	}

	owner := client.owner
	g.place = owner.queue.PushBack(g)
	if p.c.Limits.Signed {
		client.order.noteQueued(g)
	}
	if owner.turn == nil {
		owner.turn = p.active.PushBack(owner)
	}
}

// dequeue removes a group from the queue.
func (p *pending) dequeue(g *group) {
	if g.place == nil {
		return
	}

	p.ready.requests -= g.view.Count
	p.ready.bytes -= len(g.view.Raw) + 4

	owner := g.client.owner
	owner.queue.Remove(g.place)
	g.place = nil
	g.client.order.noteDequeued(g)

	// selectGroups relies on every owner in the round robin having a group to offer.
	if owner.queue.Len() == 0 {
		p.removeTurn(owner)
	}
}

// removeTurn removes an owner from the round robin.
func (p *pending) removeTurn(o *owner) {
	p.active.Remove(o.turn)
	o.turn = nil

	// Unused credit lapses, but a debt stays. Otherwise an owner could overdraw for free by sending one large group at
	// a time.
	o.credit = min(o.credit, 0)
}

// removePending removes one request of a client, and its group if that was the last one.
func (r *Replica) removePending(client *client, number uint64) {
	g := client.pending.get(number)
	if g == nil {
		return
	}

	pend := &r.pend
	quota := &pend.own
	if g.from >= 0 {
		quota = &r.peers[g.from].load
	}

	// Requests are released one by one, but the group's bytes stay in memory until the last of them has gone.
	client.pending.remove(number, &pend.spareSlots)
	g.open--
	pend.requests--
	client.owner.requests--
	quota.requests--
	if g.open > 0 {
		return
	}

	pend.dequeue(g)
	pend.cancelAnnouncement(g)
	pend.all.Remove(g.age)

	// An owner may have more in flight as its proposed requests complete (takeTurn).
	if g.proposed != 0 {
		owner := client.owner
		owner.flying.add(g, -1)
		owner.proven = min(owner.proven+g.view.Count, pend.c.MaxPending)
	}

	size := len(g.view.Raw)
	pend.bytes -= size
	quota.bytes -= size
	if g.from < 0 {
		if size <= smallBytes {
			pend.ownSmall -= size
		}
		client.bytes -= size
		client.owner.bytes -= size
		if client.owner.bytes == 0 {
			pend.ownOwners--
		}
		r.served.Add(size, r.c.Timeout/2)

		// The wait says something about the link only if the group was sent just once. Otherwise the primary may have
		// had it earlier.
		if g.forwarded && g.tries == 0 && !g.urgent {
			r.noteDelivery(size, r.serviceTime()-g.since, 1+leastDelays)
		}
	}

	r.releaseWatchQuota(g)
	r.stopTiming(g)
	if g.watch != nil {
		// A removed element has no successor, so forwardWatched would miss the rest of the list.
		if pend.nextForward == g.watch {
			pend.nextForward = g.watch.Next()
		}
		pend.watched.Remove(g.watch)
		g.watch = nil
	}
}

// releaseWatchQuota stops counting g against the quota of the peer that asked for it to be watched, if any.
func (r *Replica) releaseWatchQuota(g *group) {
	if g.watchedFor >= 0 {
		r.peers[g.watchedFor].watched.add(g, -1)
		r.pend.others.add(g, -1)
		g.watchedFor = -1
	}
}

// removeExecuted removes the requests that a batch closed: those in the batch, and those that fell below their
// clients' windows. A group that execution skipped closes nothing, because a faulty primary may have signed for the
// client's name with another key. Such a group removes only requests with the same signer, which execution would skip
// too, and which the primary may have dropped as duplicates.
func (r *Replica) removeExecuted(batch *message.Batch, skipped []int) {
	pend := &r.pend
	r.measureBatch(batch)

	var req request.Request
	for i := range batch.Groups {
		g := &batch.Groups[i]
		client := pend.clients[string(request.PendingID(g))]
		if client == nil {
			continue
		}
		r.pruneClosings(client, batch.Header.N)
		if client.pending.count == 0 {
			continue
		}

		_, wasSkipped := slices.BinarySearch(skipped, i)
		for cur := g.Cursor(); cur.Next(&req); {
			waits := client.pending.get(req.Number)
			if wasSkipped && waits != nil && !bytes.Equal(waits.view.Signer(), g.Signer()) {
				continue // This is the client's genuine request, which stays pending.
			}
			r.removePending(client, req.Number)
		}

		// A retired id has no window either, although its groups are not skipped.
		if r.c.Limits.Signed && (wasSkipped || !client.known) {
			r.dropOutrun(client, g, req.Number)
		}
		r.dropExpired(client)
		pend.removeIdle(client)
	}
}

// removeClosed does the work of removeExecuted for a batch whose body is gone. A replica that kept the batch's requests
// would wait for them for ever, and blame the primary.
func (r *Replica) removeClosed(executed *Executed) {
	for i := range executed.Windows {
		if c := r.pend.clients[executed.Windows[i].Client]; c != nil {
			r.dropIf(c, func(x uint64, _ *group) bool { return c.closed(x) })
		}
	}

	// The windows say nothing of a barrier, but a primary knows in which batch it proposed one.
	for e := r.pend.all.Front(); e != nil; {
		g := e.Value.(*group)
		e = e.Next() // g may be removed from the list below.

		if g.proposed == executed.N {
			r.dropIf(g.client, func(_ uint64, of *group) bool { return of == g })
		}
	}
}

// dropExpired removes pending requests that have fallen below the window.
func (r *Replica) dropExpired(c *client) {
	if !c.known || c.pending.count == 0 || c.minPending >= c.low {
		return
	}

	r.dropIf(c, func(x uint64, _ *group) bool { return x < c.low })
	c.minPending = c.low
}

// dropRevoked removes the requests of names that lost rights in batch n. No correct primary would order them, so
// waiting for them would cost a correct primary its view.
func (r *Replica) dropRevoked(n uint64, names []string) {
	// Groups whose rights the host checked before batch n may still be on their way to the core, and must be refused.
	r.revoked.Add(n, names)

	for e := r.pend.all.Front(); e != nil; {
		g := e.Value.(*group)
		e = e.Next() // g may be removed from the list below.

		// An entry is either a whole name or, if it ends in a slash, a single owner such as one administrator.
		owner := g.client.owner.name
		if slices.Contains(names, request.NameOf(owner)) || slices.Contains(names, owner+"/") {
			r.dropIf(g.client, func(_ uint64, of *group) bool { return of == g })
		}
	}
}

// dropIf removes the pending requests of a client for which drop returns true.
func (r *Replica) dropIf(c *client, drop func(number uint64, of *group) bool) {
	c.pending.each(func(x uint64) {
		if drop(x, c.pending.get(x)) {
			r.removePending(c, x)
		}
	})
	r.pend.removeIdle(c)
}
