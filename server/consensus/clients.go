package consensus

import (
	"cmp"
	"container/list"
	"slices"

	"github.com/pbft-go/pbft/internal/request"
)

// client is the core's view of one client: its window of executed numbers, and its
// pending requests.
type client struct {
	id           string
	known        bool     // the client is in the client table: low and bits are valid
	low          uint64   // numbers below are closed
	bits         []uint64 // executed numbers in [low, low+W), bit x mod W
	pending      numbers
	minPending   uint64 // lower bound of the pending numbers
	minUnordered uint64 // the same without those that are known to be committed

	urgent list.List // of *group, proposed before the rest of this client's queue
	queue  list.List // of *group: the other ones
	active bool      // a group is queued
	owner  *owner
	turn   *list.Element // in owner.active; nil: no group is queued, or the owner has no other client
	self   owner         // its owner, unless clients have keys

	answers   int    // relays for stored answers since answersAt
	answersAt uint64 // tick
}

// owner is who has a turn at the primary and a quota of bytes: a single client or, where
// clients have keys, all client ids of one name or of one administrator.
type owner struct {
	name    string
	clients int           // number of its client ids
	alone   *client       // its only client; nil: see active
	active  list.List     // of *client with queued groups
	turn    *list.Element // in pending.active; nil: no group is queued
	deficit int
	bytes   int // size of its groups that came from clients of this replica

	requests int    // number of its pending requests
	waiting  int    // cost of its pending groups, see pending.cost
	ordered  int    // cost of what was ordered in this tick, and of earlier excess over the limit
	tick     uint64 // the tick that ordered is for

	served      uint64        // bytes of its groups that were executed
	servedAt    uint64        // tick at which one of its groups was last executed
	unannounced list.List     // of urgent *group that the other replicas were not told of yet
	announcing  *list.Element // in relays.owners; nil: there is no such group
}

// next returns the client whose turn it is.
func (o *owner) next() *client {
	if o.alone != nil {
		return o.alone
	}
	return o.active.Front().Value.(*client)
}

// pendingID returns the client id under which a group is pending.
//
// Ordinary requests with the same client and number stand for each other, since executing one closes
// the number. A request to rejoin closes none, so each one is pending under an id of its own.
// Otherwise a faulty replica could have the backups wait for one that the primary takes for a
// duplicate, and a faulty primary could make them forget one by ordering a forgery.
func pendingID(g *request.GroupView) []byte {
	if _, rejoins := g.Rejoin(); !rejoins {
		return g.Client
	}
	return slices.Concat(g.Client, []byte{'/'}, g.Signed(), g.Signature)
}

// client returns the entry of a client, and adds it if it is new.
func (p *pending) client(id []byte) *client {
	if c := p.clients[string(id)]; c != nil {
		return c
	}
	c := &client{id: string(id)}
	p.clients[c.id] = c
	if !p.c.Limits.Signed {
		c.owner, c.self.alone = &c.self, c
		return c
	}
	name := request.OwnerOf(c.id)
	if c.owner = p.owners[name]; c.owner == nil {
		c.owner = &owner{name: name}
		p.owners[name] = c.owner
	}
	c.owner.clients++
	return c
}

// removeIdle removes a client that has no window and no pending requests.
func (p *pending) removeIdle(c *client) {
	if c.known || c.pending.count > 0 || c.active {
		return
	}
	if p.clients[c.id] == c {
		delete(p.clients, c.id)
		if c.owner.clients--; c.owner.clients == 0 {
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

// next returns the client's next group to propose, or nil.
func (c *client) next() *group {
	if e := cmp.Or(c.urgent.Front(), c.queue.Front()); e != nil {
		return e.Value.(*group)
	}
	return nil
}

// closed reports whether a request number is executed or below the window.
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

// exceedsWindow reports whether number is W or more above a pending number, which could then be
// closed unexecuted. Those in batches up to committed cannot, and their client may have its answers
// from replicas that execute faster.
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
