package consensus

import (
	"bytes"
	"math"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file deals with groups that have no effect (flow-control.md section 8.5). The backups accept no such group as
// an excuse for a delay, because a liar can repeat any old one. A client could therefore depose a correct primary by
// having it fill the links with groups whose numbers an earlier proposal is about to close. So the primary drops those.
//
// It cannot know whether execution will skip that earlier proposal, and does not need to. A skipped group removes the
// same pending requests of its signer as an executed one, on every replica, so no backup waits for what was dropped.

// A closing describes the numbers that one batch in flight will close, as far as one key has signed for one client.
type closing struct {
	view, batch uint64
	signer      request.Key

	highest uint64          // highest is the highest of the numbers, which closes all that are a window below it.
	others  map[uint64]bool // others holds those that are not pending in the group that was proposed.
}

// noteClosing is called for a group that is about to be proposed.
func (r *Replica) noteClosing(g *group) {
	c := g.client
	next := closing{view: r.view, batch: r.lastProposed + 1, signer: request.Key(g.view.Signer())}

	r.pruneClosings(c, r.lastExec)
	i := slices.IndexFunc(c.closings, func(x closing) bool { return x.batch == next.batch && x.signer == next.signer })
	if i < 0 {
		i = len(c.closings)
		c.closings = append(c.closings, next)
	}

	// A group rarely shares numbers with another, so this normally needs no map.
	closes := &c.closings[i]
	ownsAll := g.open == g.view.Count
	var req request.Request
	for cur := g.view.Cursor(); cur.Next(&req); {
		closes.highest = max(closes.highest, req.Number)
		if ownsAll || c.pending.get(req.Number) == g {
			continue
		}

		if closes.others == nil {
			closes.others = map[uint64]bool{}
		}
		closes.others[req.Number] = true
	}
}

// pruneClosings forgets a client's proposals up to the given batch, and those of earlier views.
func (r *Replica) pruneClosings(c *client, executed uint64) {
	c.closings = slices.DeleteFunc(c.closings, func(x closing) bool { return x.batch <= executed || x.view != r.view })
}

// isUnordered reports whether a number of g will still be open once this replica's proposals have been executed.
func (r *Replica) isUnordered(c *client, g *request.GroupView, number uint64) bool {
	if waits := c.pending.get(number); c.closed(number) || (waits != nil && waits.proposed != 0) {
		return false
	}

	for i := range c.closings {
		x := &c.closings[i]
		closes := number+uint64(r.c.ClientWindow) <= x.highest || x.others[number]
		inFlight := x.view == r.view && x.batch > r.lastExec
		if closes && inFlight && bytes.Equal(x.signer[:], g.Signer()) {
			return false
		}
	}
	return true
}

// isFutile reports whether this replica's proposals will close all the numbers of a queued group.
func (r *Replica) isFutile(g *group) bool {
	var req request.Request
	for cur := g.view.Cursor(); cur.Next(&req); {
		if r.isUnordered(g.client, &g.view, req.Number) {
			return false
		}
	}
	return true
}

// dropFutile removes a group that is not worth proposing. Its client gets the stored outcomes when it retries.
func (r *Replica) dropFutile(g *group) {
	var req request.Request
	for cur := g.view.Cursor(); cur.Next(&req); {
		if g.client.pending.get(req.Number) == g {
			r.removePending(g.client, req.Number)
		}
	}
	r.pend.removeIdle(g.client)
}

// dropOutrun removes the pending requests that a group would have made expire, if it had moved its client's window.
// highest is the group's last number. As in removeExecuted, only the requests of the same signer are affected.
func (r *Replica) dropOutrun(c *client, g *request.GroupView, highest uint64) {
	window := uint64(r.c.ClientWindow)
	if c.pending.count == 0 || highest < c.minPending+window {
		return
	}

	lowestKept := uint64(math.MaxUint64)
	r.dropIf(c, func(x uint64, of *group) bool {
		outrun := x+window <= highest && bytes.Equal(of.view.Signer(), g.Signer())
		if !outrun {
			lowestKept = min(lowestKept, x)
		}
		return outrun
	})
	c.minPending = min(lowestKept, highest)
}

// wasSkippedUnforeseen reports whether execution has skipped group i of a batch for a reason that a correct primary may
// not have known. Either the signer had used up a quota, or it has lost its rights while the batch was in flight.
func (r *Replica) wasSkippedUnforeseen(e *Executed, i int, g *request.GroupView) bool {
	if _, overQuota := slices.BinarySearch(e.OverQuota, i); overQuota {
		return true
	}

	proposedAfter := e.N - min(e.N, uint64(r.c.Pipeline)+1)
	return r.revoked.CertainlyAfter(proposedAfter, g)
}
