package pbftclient

import (
	"slices"
	"time"

	"github.com/pbft-go/pbft/internal/voucher"
	"github.com/pbft-go/pbft/wire"
)

// A client begins with a stream to every replica, and gets a ticket on each. Then it may keep the stream to the
// primary only, which passes the vouchers of the others on (docs/protocol.md 4.10). Whatever is unusual brings
// all streams back, so faults are handled in one way only.

// Streams says to how many replicas a client stays connected. It trusts no single replica with any of them.
type Streams int

// Values of Streams.
const (
	AutoStreams Streams = iota // one while the cluster is near and has many clients, and this one has few requests in flight
	OneStream                  // one, except after a fault
	AllStreams                 // to all replicas, always
)

const (
	// With AutoStreams, a client takes one stream up to lightLoad requests in flight, and all above heavyLoad.
	lightLoad = 8
	heavyLoad = 64
	// maxVouchedSessions is the most sessions for one stream: all replicas keep a subscription for each.
	maxVouchedSessions = 256
	// A client keeps all streams for firstHold, which is longer than a short program runs. The time doubles
	// whenever one stream did not last, up to maxHold, so a liar delays it seldom.
	firstHold = 250 * time.Millisecond
	longHold  = 10 * time.Second // at least, after an epoch began or while a replica is missing
	maxHold   = time.Minute
	// idleTimeout closes a connection without a stream.
	idleTimeout = time.Second
)

// phase is how far a client is on its way to one stream, or back.
type phase int

const (
	direct    phase = iota // all streams, no vouchers
	entering               // earlier requests still need all streams
	vouched                // one stream
	returning              // vouchers serve until the other streams are back
)

// streams is guarded by the client's mutex.
type streams struct {
	phase   phase
	since   int64 // when it began
	through *conn // passes vouchers on; nil in phase direct
	tickets []wire.Ticket
	hold    time.Duration
	lost    time.Duration // that callers waited for it before they gave up, in all
	served  bool          // it has passed a genuine voucher on, so it has read the tickets, and all before them
}

// chooseStreams takes the next step. oldest is when the oldest call in flight began.
func (c *Client) chooseStreams(now, oldest int64) {
	s, load := &c.streams, c.outstanding+len(c.reads)
	late := time.Duration(now-oldest) > c.lateAfter()
	switch {
	case s.phase == direct:
		if !late && time.Duration(now-s.since) >= s.hold && c.wantsOneStream(load) {
			c.subscribe(now)
		}
	case s.phase == returning:
		if c.upMembers() >= c.quorum() || !s.through.up || late {
			c.reopen(s.through)
			s.phase, s.since, s.through, s.tickets = direct, now, nil, nil
		}
	case late:
		c.useAllStreams("an answer is late")
	case c.o.Streams == AutoStreams && load > heavyLoad, len(c.sessions) > maxVouchedSessions:
		c.useAllStreams("the load is heavy")
	case c.o.Streams == AutoStreams && s.through.trips.isDistant():
		c.useAllStreams("the primary is far away")
	case s.phase == vouched && slices.ContainsFunc(c.conns, func(k *conn) bool { return k != s.through && k.vouches() }):
		c.useAllStreams("one more replica can vouch")
	case s.phase == entering && oldest > s.since:
		s.phase = vouched
		c.log.Debug("one stream", "replica", s.through.index, "vouching", len(s.tickets))
		for _, t := range s.tickets {
			c.conns[t.Replica].suspend()
		}
	}
}

func (c *Client) wantsOneStream(load int) bool {
	k, isPrimary := c.target()
	if !c.settled || !isPrimary || !k.vouches() || c.questions > 0 || len(c.sessions) > maxVouchedSessions {
		return false
	}
	// A replica that comes later costs new connections to all.
	complete := c.upMembers() == c.n || time.Duration(c.now()-c.streams.since) > longHold
	light := k.info.ManyClients && load <= lightLoad
	// At a distance the vouchers' detour would add a one-way delay to a write, and two to a read.
	return c.o.Streams == OneStream || c.o.Streams == AutoStreams && complete && light && c.isNear(k)
}

// lateAfter returns how long a call may take before the client stops relying on one stream.
func (c *Client) lateAfter() time.Duration { return c.o.Retry/2 + 4*c.roundTrip() }

// vouches reports whether a replica gave a ticket, and is where the client believes the cluster to be.
func (k *conn) vouches() bool {
	return k.up && k.normal && k.info.Ticket != voucher.Ticket{} && k.info.Epoch == k.c.epoch
}

// subscribe gives the primary the tickets of the others, if they are a quorum together.
func (c *Client) subscribe(now int64) {
	through, _ := c.target()
	var tickets []wire.Ticket
	for _, i := range c.members {
		if k := c.conns[i]; k != through && k.vouches() {
			k.voucherKey = k.info.VoucherKey
			tickets = append(tickets, wire.Ticket{Replica: i, Ticket: k.info.Ticket})
		}
	}
	if s := &c.streams; len(tickets) > 0 && 1+len(tickets) >= c.quorum() {
		*s = streams{phase: entering, since: now, through: through, tickets: tickets, hold: s.hold}
		c.reopen(through)
	}
}

// reopen opens all sessions on a stream again, with the present tickets.
func (c *Client) reopen(k *conn) {
	if k.up {
		c.each(k.open)
	}
}

// countLost counts the wait of a caller who gives up. Calls with short deadlines are never late one by one.
func (c *Client) countLost(begun int64) {
	if c.streams.lost += time.Duration(c.now() - begun); c.streams.lost > c.lateAfter() {
		c.useAllStreams("callers have given up")
	}
}

// useAllStreams connects to all replicas again, unless the client is connected to them.
func (c *Client) useAllStreams(why string) {
	s := &c.streams
	if s.phase != entering && s.phase != vouched {
		return
	}
	c.log.Debug("streams to all replicas", "why", why)
	if time.Duration(c.now()-s.since) > maxHold {
		s.hold = 0
	}
	s.phase, s.hold = returning, min(2*max(s.hold, firstHold), maxHold)
	for _, k := range c.conns {
		if k.suspended {
			k.suspended = false
			close(k.resume)
		}
	}
	c.stir()
	c.lookSoon()
}

// suspend ends a stream until useAllStreams.
func (k *conn) suspend() {
	if k.up {
		k.up, k.suspended, k.dismissed, k.resume = false, true, true, make(chan struct{})
		k.c.each(func(s *Session) { s.opening[k.index] = false })
		k.cancel()
	}
}

// upMembers returns the number of members with a stream.
func (c *Client) upMembers() (up int) {
	for _, i := range c.members {
		if c.conns[i].up {
			up++
		}
	}
	return up
}
