package consensus

import (
	"container/list"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/fair"
	"github.com/pbft-go/pbft/internal/request"
)

// client is the core's view of one client: its window of executed request numbers, and its pending requests. A
// request number is closed once it has been executed or has fallen below the window.
type client struct {
	id           string
	known        bool     // known reports whether the client is in the client table, so that low and bits are valid.
	low          uint64   // low is the start of the window. All lower numbers are closed.
	bits         []uint64 // bits has bit x mod W set for each executed number x in [low, low+W).
	pending      numbers
	minPending   uint64 // minPending is a lower bound on the pending numbers.
	minUnordered uint64 // minUnordered is a lower bound on the pending numbers not known to be committed.

	queue list.List // queue holds each queued *group, oldest first.
	owner *owner
	// turn is the client's element in owner.active. It is nil if no group is queued, or if the client is its own owner.
	turn *list.Element
	// self is the storage for owner if the client is its own owner.
	self owner

	counted, countedIn uint64 // These are the request and the batch for which advances last returned true.

	answers   int    // answers counts the retransmissions since answersAt that asked for stored results.
	answersAt uint64 // answersAt is the tick at which the count began.
}

// An owner is the unit of fairness: it gets turns in the primary's round robin and has a quota of bytes. It is a
// single client or, where clients have keys, all client ids that belong to one name or one administrator. All rejoin
// requests from one replica also share an owner.
type owner struct {
	name    string
	clients int           // clients is the number of its client ids, if alone is nil.
	alone   *client       // alone is its only client, or nil if the owner is shared.
	active  list.List     // active holds each *client with queued groups, if alone is nil.
	turn    *list.Element // turn is its element in pending.active, or nil if no group is queued.
	credit  int           // credit is its balance in the round robin, in bytes.
	bytes   int           // bytes is the size of its pending groups that were submitted to this replica.

	requests  int    // requests is the number of its pending requests.
	flying    int    // flying is the number of requests in its pending groups that this replica has proposed.
	proven    int    // proven counts such requests that were executed since its last long batch.
	lateUntil uint64 // lateUntil is the tick until which it must not rest.
	dueUntil  uint64 // dueUntil is the tick until which it must not be held back.
	account   fair.Account
	gauge     fair.Gauge

	selectedAt  uint64        // selectedAt is the tick at which one of its groups was last selected for a batch.
	served      uint64        // served is the total size of its executed groups, in bytes (see countService).
	servedAt    uint64        // servedAt is the tick at which one of its groups was last executed.
	unannounced list.List     // unannounced holds each urgent *group that has yet to be announced to the peers.
	announcing  *list.Element // announcing is its element in relays.owners, or nil if unannounced is empty.
}

// next returns the client whose turn it is.
func (o *owner) next() *client {
	if o.alone != nil {
		return o.alone
	}
	return o.active.Front().Value.(*client)
}

// pendingID returns the client id under which a group is tracked while it is pending.
//
// Ordinary requests with the same client and number are interchangeable, since executing one closes the number. A
// request to rejoin closes no number, so each one gets an id of its own. Otherwise a faulty replica could make the
// backups wait for a request that the primary drops as a duplicate, and a faulty primary could make them forget a
// request by ordering a forgery.
func pendingID(g *request.GroupView) []byte {
	if _, rejoins := g.Rejoin(); !rejoins {
		return g.Client
	}
	return slices.Concat(g.Client, []byte{'/'}, g.Signed(), g.Signature)
}

// ownerName returns the name of the owner of a pending id. It reports false if the client is its own owner.
//
// All rejoin requests from one replica have the same owner. Otherwise a faulty replica could get any number of
// turns.
func (p *pending) ownerName(id string) (name string, shared bool) {
	if rest, ok := strings.CutPrefix(id, request.MemberClient+"/"); ok {
		index, _, _ := strings.Cut(rest, "/")
		return request.MemberClient + "/" + index, true
	}
	if !p.c.Limits.Signed {
		return "", false
	}
	return request.OwnerOf(id), true
}

// client returns the entry for a client, creating it if necessary.
func (p *pending) client(id []byte) *client {
	if c := p.clients[string(id)]; c != nil {
		return c
	}
	c := &client{id: string(id)}
	p.clients[c.id] = c
	name, shared := p.ownerName(c.id)
	if !shared {
		c.owner, c.self.alone = &c.self, c
		return c
	}
	c.owner = p.owner(name)
	c.owner.clients++
	return c
}

// owner returns the entry for a shared owner, creating it if necessary.
func (p *pending) owner(name string) *owner {
	if p.owners[name] == nil {
		p.owners[name] = &owner{name: name}
	}
	return p.owners[name]
}

// removeIdle removes c if it has no window and no pending requests.
func (p *pending) removeIdle(c *client) {
	if c.known || c.pending.count > 0 {
		return
	}
	if p.clients[c.id] == c {
		delete(p.clients, c.id)
		c.owner.clients--
		if c.owner.clients == 0 && c.owner.gauge == (fair.Gauge{}) { // Retiring its ids must not clear a name's debt.
			delete(p.owners, c.owner.name)
		}
	}
}

// setWindow adopts a client's window from execution.
func (p *pending) setWindow(w *Window) {
	if w.Gone {
		if c := p.clients[w.Client]; c != nil {
			c.known, c.low, c.bits = false, 0, nil
			p.removeIdle(c)
		}
		return
	}
	c := p.client([]byte(w.Client))
	c.known, c.low = true, w.Low
	c.bits = append(c.bits[:0], w.Bits...)
}

// closed reports whether a request number has been executed or lies below the window.
func (c *client) closed(number uint64, window int) bool {
	if !c.known || number < c.low {
		return c.known
	}
	if number >= c.low+uint64(window) {
		return false
	}
	x := number % uint64(window)
	return c.bits[x/64]&(1<<(x%64)) != 0
}

// advances reports whether g, which is part of batch n, has an open request above those of the batch's earlier groups.
func (c *client) advances(g *request.GroupView, n uint64, window int) bool {
	var req request.Request
	for cur := g.Cursor(); cur.Next(&req); {
		if !c.closed(req.Number, window) {
			if c.countedIn == n && req.Number <= c.counted {
				return false
			}
			c.countedIn, c.counted = n, req.Number
			return true
		}
	}
	return false
}

// exceedsWindow reports whether number is W or more above a pending number, in which case executing it could close
// the pending number without executing it. Requests in batches up to committed are ignored. They are certain to be
// executed, and their client may already have its answers from faster replicas.
func (c *client) exceedsWindow(number, window, committed uint64) bool {
	if number < c.minUnordered+window {
		return false
	}
	c.minPending, c.minUnordered = number, number
	c.pending.each(func(x uint64) {
		c.minPending = min(c.minPending, x)
		if n := c.pending.get(x).proposed; n == 0 || n > committed {
			c.minUnordered = min(c.minUnordered, x)
		}
	})
	return number >= c.minUnordered+window
}
