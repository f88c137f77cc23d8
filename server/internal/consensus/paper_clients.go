package consensus

import (
	"container/list"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

// client is the core's view of one client: its window of executed request numbers, and its pending requests.
type client struct {
	id string
	clientWindow
	pending      numberTable
	bytes        int    // bytes is the size of its pending groups that were submitted to this replica.
	minPending   uint64 // minPending is a lower bound on the pending numbers.
	minUnordered uint64 // minUnordered is a lower bound on the pending numbers not known to be committed.

	order       order
	closings    []closing // closings covers this replica's proposals in flight, if clients sign.
	maxExecuted uint64    // maxExecuted is the highest first number of a group that this replica has seen executed.

	owner *owner
	// self is the storage for owner if the client is its own owner.
	self owner

	answers   int    // answers counts the retransmissions since answersAt that asked for stored results.
	answersAt uint64 // answersAt is the tick at which the count began.
}

// An owner is the unit of fairness: it gets turns in the primary's round robin and has a quota of bytes. It is a
// single client or, where clients have keys, all client ids that belong to one name or one administrator. All rejoin
// requests from one replica also share an owner.
type owner struct {
	name    string
	clients int           // clients is the number of its client ids.
	queue   list.List     // queue holds each queued *group of all its clients, oldest first.
	turn    *list.Element // turn is its element in pending.active, or nil if no group is queued.
	credit  int           // credit is its balance in the round robin, in bytes.
	bytes   int           // bytes is the size of its pending groups that were submitted to this replica.

	requests  int       // requests is the number of its pending requests.
	flying    proposals // flying covers its pending groups that this replica has proposed.
	proven    int       // proven counts the proposed requests that were executed since its last long batch.
	lateUntil uint64    // lateUntil is the tick until which it must not rest.
	dueUntil  uint64    // dueUntil is the tick until which it must not be held back.
	passAt    int64     // passAt is the time, in microseconds, from which another of its groups may overtake.
	account   cputime.Account
	gauge     cputime.Gauge
	work      cputime.Turn
	turns     turns

	selectedAt  uint64        // selectedAt is the tick at which one of its groups was last selected for a batch.
	served      uint64        // served is the size of its groups that count as service, in bytes (see countService).
	ordered     uint64        // ordered counts its executed requests for the pace check (see longestWait).
	servedAt    uint64        // servedAt is the tick at which the last of those was ordered.
	unannounced list.List     // unannounced holds each urgent *group that has yet to be announced to the peers.
	announcing  *list.Element // announcing is its element in relays.owners, or nil if unannounced is empty.
}

// client returns the entry for a client, creating it if necessary.
func (p *pending) client(id []byte) *client {
	if c := p.clients[string(id)]; c != nil {
		return c
	}

	c := &client{id: string(id)}
	p.clients[c.id] = c

	name, shared := request.PendingOwner(c.id, p.c.Limits.Signed)
	if !shared {
		c.owner = &c.self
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

	// A caller may still hold a client that has been removed, which must not be deducted from its owner again.
	if p.clients[c.id] == c {
		delete(p.clients, c.id)
		c.owner.clients--

		// An owner whose costs have been measured outlives its clients, or a name could clear its debt by retiring its
		// ids. So does one that has overdrawn its turn, because the primary may still be making it sit out rounds.
		hasHistory := c.owner.gauge != (cputime.Gauge{}) || c.owner.turns.overdrewAt != 0
		if c.owner.clients == 0 && !hasHistory {
			delete(p.owners, c.owner.name)
		}
	}
}

// setWindow adopts a client's window from execution.
func (p *pending) setWindow(w *Window) {
	c := p.client([]byte(w.Client))
	if w.Gone {
		p.forget(c)
	} else {
		c.set(w.Low, w.Bits)
	}
}

// forget notes that c is not in the client table.
func (p *pending) forget(c *client) {
	c.clientWindow = clientWindow{}
	p.removeIdle(c)
}

// exceedsWindow reports whether number is W or more above a pending number, in which case executing it could close
// the pending number without executing it. Requests that this replica has proposed in batches up to committed are
// ignored. They are certain to be executed, and their client may already have its answers from faster replicas.
func (c *client) exceedsWindow(number, window, committed uint64) bool {
	if number < c.minUnordered+window {
		return false
	}

	// The bounds do not follow each completed request, so they may merely be out of date. They are computed afresh only
	// here, when they would refuse a request.
	c.minPending = number
	c.minUnordered = number
	c.pending.each(func(x uint64) {
		c.minPending = min(c.minPending, x)
		if n := c.pending.get(x).proposed; n == 0 || n > committed {
			c.minUnordered = min(c.minUnordered, x)
		}
	})

	return number >= c.minUnordered+window
}
