package consensus

import (
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file limits the requests that replicas make in their own name: barriers, and requests to rejoin (extensions.md
// section 10). These need no grant and close no number, so a faulty replica could otherwise fill the log by signing new
// ones, or by repeating those of others.
//
// The primary must never refuse a request that a correct backup is waiting for. A backup therefore takes such requests
// only from their signer, and the primary allows each backup to forward more than it can have taken.

const (
	// These are the numbers of one signer's requests that may arrive at once, from the signer and from each other peer.
	directBurst    = 32
	forwardedBurst = 1024
)

// A memberRoute is one way in which the requests of a replica arrive.
type memberRoute struct{ signer, sender int }

// A memberQuota limits the requests on one route.
type memberQuota struct {
	paidAt   uint64 // paidAt is the tick by which the requests so far would have arrived at the allowed rate.
	executed uint64 // executed is the value of lastExec when the last request arrived.
	waiting  int    // waiting counts the requests that have arrived since that batch was executed.
}

// admitsRelay reports whether a relayed group is within the limits on replicas' own requests, and charges it if so.
func (r *Replica) admitsRelay(from message.ReplicaID, g *request.GroupView) bool {
	ask, own := g.Rejoin()
	if !own || r.pend.clients[string(request.PendingID(g))] != nil {
		return true // The group is a client's, or is pending already.
	}

	route := memberRoute{signer: ask.Replica, sender: int(from)}
	leads := r.isPrimary() || r.primaryOf(r.views.asked) == int(r.c.Self)
	var ok bool
	switch {
	case route.signer == route.sender:
		ok = r.takeMemberQuota(route, r.c.RetryFirst*4/5, directBurst) // This is a little more than barriers need.
	case leads:
		// A backup may repeat a request that has just been executed here, so it is allowed four copies of each.
		ok = r.takeMemberQuota(route, r.c.RetryFirst/5, forwardedBurst)
	default:
		return false // A correct signer sends its request to all replicas itself.
	}

	if !ok {
		r.reject(from, PeerQuota, 0)
	}
	return ok
}

// takeMemberQuota reports whether a route has room for another request, if it may carry one in each interval on
// average.
func (r *Replica) takeMemberQuota(route memberRoute, interval uint64, burst int) bool {
	quota := r.memberQuotas[route]
	quota.paidAt = max(quota.paidAt, r.tick) + interval
	if quota.executed != r.lastExec {
		quota.executed = r.lastExec
		quota.waiting = 0
	}
	quota.waiting++

	// Requests must not pile up during an outage either, because the next primary would get them all at once.
	if quota.paidAt > r.tick+uint64(burst)*interval || quota.waiting > burst {
		return false
	}
	r.memberQuotas[route] = quota
	return true
}
