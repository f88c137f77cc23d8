package pbftclient

import (
	"slices"
	"time"

	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/wire"
)

// A client starts with a stream to every replica, and receives a ticket on each. It may then keep only its
// stream to the primary, which forwards the other replicas' vouchers (extensions.md 4.10). In a crowd, it moves
// that stream when the primary changes (conn_move.go). Anything else that is unusual makes the client reopen all
// streams, so there is only one way of handling faults. The connections beneath the streams stay open, or else the
// failure of a primary would make all its clients start their handshakes at the same moment.

// Streams determines how many replicas a client keeps a stream to. A single stream is cheaper for a cluster with many
// clients. The other replicas then vouch for each result through that stream, so the client does not trust any single
// replica in either case. Whatever the setting, the client must be able to reach all replicas.
type Streams int

// Values of Streams.
const (
	// AutoStreams keeps one stream while the cluster is nearby and has many clients, and this client has few
	// requests in flight. Otherwise it keeps a stream to every replica.
	AutoStreams Streams = iota

	// OneStream keeps one stream, except at the start, for a while after a fault, and while it follows a feed.
	OneStream

	// AllStreams always keeps a stream to every replica.
	AllStreams
)

const (
	// With AutoStreams, a client switches to one stream if it has at most lightLoad requests in flight, and back
	// to all streams if it has more than heavyLoad.
	lightLoad = 8
	heavyLoad = 64

	// maxVouchedSessions is the maximum number of sessions with which a client uses one stream, because every
	// replica has to keep a subscription for each of them.
	maxVouchedSessions = 256

	// The hold is the time for which a client keeps all streams before it switches to one. It starts at firstHold, which
	// is longer than a short-lived program runs. It doubles, up to maxHold, whenever the client has to abandon its single
	// stream soon after switching, so that a faulty replica can only rarely delay the client. If a new epoch was the
	// cause, the hold is at least longHold. AutoStreams also waits up to longHold for a replica that is about to vouch.
	firstHold = 250 * time.Millisecond
	longHold  = 10 * time.Second
	maxHold   = time.Minute
)

// A phase is a stage in the switch from all streams to one stream and back.
type phase int

const (
	direct    phase = iota // the client uses all streams and no vouchers
	entering               // the primary has the tickets, but earlier requests still need other streams
	vouched                // the client has only one stream
	moving                 // the client waits for the next primary, to which it has opened a stream
	returning              // the client still uses vouchers while the other streams reopen
)

// streams is the state of the switch between all streams and one. It is guarded by the client's mutex.
type streams struct {
	phase   phase
	since   int64         // when the client last changed its streams, or when adopt restarted the hold
	through *conn         // the replica that forwards vouchers; nil in the direct phase
	tickets []wire.Ticket // the other replicas' tickets, as sent to the forwarding replica
	hold    time.Duration // the minimum time to stay in the direct phase
	lost    time.Duration // the total time that callers have waited before giving up
	move    move          // the move that has led to through, if any

	// keptUntil is when the client may next give up streams, after a read or a feed that needed them.
	keptUntil int64
	feeds     int // the number of open streams of pages

	// served is set once the forwarding replica has sent a valid voucher, which shows that it has read the tickets and
	// everything that was sent before them.
	served bool
}

// chooseStreams moves to the next phase if it is time to. oldest is when the oldest call in flight began.
//
// A slow answer is no reason to leave the single stream: in a crowded cluster all answers are slow, and more
// streams would make them slower still. The client leaves it when a call counts as lost; see retry and checkReads.
func (c *Client) chooseStreams(now, oldest int64) {
	state := &c.streams
	load := c.outstanding + len(c.reads)
	late := time.Duration(now-oldest) > c.lateAfter()

	switch {
	case state.phase == direct:
		if !late && time.Duration(now-state.since) >= state.hold && c.wantsOneStream(load) {
			c.subscribe(now)
		}
	case state.phase == returning:
		// Vouchers keep the calls going until enough streams have reopened, unless they have stopped helping. The
		// sessions are then opened without tickets: reopen only queues them, so the sender sees the new phase.
		if c.upMembers() >= c.quorum() || !state.through.up || late {
			c.reopen(state.through)
			state.phase = direct
			state.since = now
			state.through = nil
			state.tickets = nil
		}
	case state.phase == moving && time.Duration(now-state.since) > c.moveLimit():
		c.useAllStreams("no new primary has appeared")
	case c.o.Streams == AutoStreams && load > heavyLoad, len(c.sessions) > maxVouchedSessions:
		c.useAllStreams("the load is heavy")
	case c.o.Streams == AutoStreams && state.through.trips.isDistant():
		c.useAllStreams("the primary is far away")
	case state.phase == vouched && slices.ContainsFunc(c.conns, (*conn).couldVouchToo):
		c.useAllStreams("one more replica can vouch")
	case state.phase == entering && (load == 0 || oldest > state.since):
		// Every call in flight began after the subscription, so none depends on the other streams any more.
		state.phase = vouched
		state.served = state.served && state.move.former == nil // Those vouchers may have come through the former primary.
		c.log.Debug("one stream", "replica", state.through.index, "vouching", len(state.tickets))
		for _, t := range state.tickets {
			c.conns[t.Replica].suspend()
		}
	}
}

// wantsOneStream reports whether the client should switch to one stream. load is the number of calls in flight.
func (c *Client) wantsOneStream(load int) bool {
	if c.streams.feeds > 0 || c.now() < c.streams.keptUntil || c.pace.witnessing.witness != nil {
		return false
	}

	target, isPrimary := c.target()
	if !c.settled || !isPrimary || !target.vouches() || c.questions > 0 || len(c.sessions) > maxVouchedSessions {
		return false
	}

	// Adding a replica later means reopening the streams to all of them.
	complete := !slices.ContainsFunc(c.conns, (*conn).isOnItsWay) || time.Duration(c.now()-c.streams.since) > longHold
	light := c.isCrowded(target) && load <= lightLoad

	// Over a long distance, routing vouchers through the primary would add one network delay to a write, and two
	// to a read.
	return c.o.Streams == OneStream || (c.o.Streams == AutoStreams && complete && light && c.isNear(target))
}

// isOnItsWay reports whether a replica cannot vouch yet, but probably soon will. One that has failed, or has stopped
// answering, may be away for long.
func (k *conn) isOnItsWay() bool {
	return k.awaitsFirstStream() || k.unconfirmed || (k.up && !k.normal)
}

// awaitsFirstStream reports whether the replica's first stream has neither been admitted nor failed.
func (k *conn) awaitsFirstStream() bool { return !k.absent() && !k.wasUp && k.err == nil }

// noticeCrowd records whether f+1 replicas report many clients. The backups stop doing so once those clients have
// switched to one stream, so the observation is kept.
func (c *Client) noticeCrowd() {
	reports := 0
	for _, i := range c.members {
		if k := c.conns[i]; k.info != nil && k.info.ManyClients {
			reports++
		}
	}
	c.pace.sawCrowd = c.pace.sawCrowd || reports >= c.voters.WeakQuorum()
}

// isCrowded reports whether the cluster has many clients. The primary's word is not enough, because a client in a crowd
// gives up its other streams, and with them its witnesses.
func (c *Client) isCrowded(primary *conn) bool {
	return c.pace.sawCrowd && primary.info != nil && primary.info.ManyClients
}

// lateAfter returns how long a call may take in a cluster that is not busy.
func (c *Client) lateAfter() time.Duration { return c.o.Retry/2 + 4*c.roundTrip() }

// vouches reports whether the replica can vouch for results: it has issued a ticket, takes part in ordering,
// and is in the client's epoch.
func (k *conn) vouches() bool {
	return k.up && k.normal && k.info.Ticket != message.Ticket{} && k.info.Epoch == k.c.epoch
}

// couldVouchToo reports whether the replica can vouch, and is not the one that forwards the vouchers.
func (k *conn) couldVouchToo() bool { return k != k.c.streams.through && k.vouches() }

// subscribe gives the primary the other replicas' tickets, provided that they form a quorum together with the
// primary.
func (c *Client) subscribe(now int64) {
	through, _ := c.target()
	var tickets []wire.Ticket
	for _, i := range c.members {
		if k := c.conns[i]; k != through && k.vouches() {
			tickets = append(tickets, k.takeTicket())
		}
	}

	// Writes would manage with f+1 replicas, but reads need a quorum.
	if len(tickets) > 0 && 1+len(tickets) >= c.quorum() {
		c.streams = streams{phase: entering, since: now, through: through, tickets: tickets, hold: c.streams.hold}
		c.reopen(through)
	}
}

// takeTicket returns the ticket of the replica's stream, and notes the key with which its vouchers must be checked.
func (k *conn) takeTicket() wire.Ticket {
	k.voucherKey = k.info.VoucherKey
	return wire.Ticket{Replica: k.index, Ticket: k.info.Ticket}
}

// reopen opens all sessions on a stream again, with the current tickets.
func (c *Client) reopen(k *conn) {
	if k.up {
		c.each(k.open)
	}
}

// countLost adds up the time that callers have waited before giving up, and returns to all streams once the
// total is too long. A call with a short deadline would never count as late on its own.
func (c *Client) countLost(begun int64) {
	c.streams.lost += time.Duration(c.now() - begun)
	if c.streams.lost > c.pace.clientWait.timeout(c.lateAfter()) {
		c.useAllStreams("callers have given up")
	}
}

// useAllStreams reopens the streams to all replicas, unless the client is already using or reopening them. It logs why
// as the reason.
func (c *Client) useAllStreams(why string) {
	state := &c.streams
	if state.phase == direct || state.phase == returning {
		return
	}
	c.log.Debug("streams to all replicas", "why", why)

	// What a move has just found out still counts.
	r := &c.confirm.reopening
	wasMoving := state.phase == moving
	if isOfMove := wasMoving || r.present != 0; !isOfMove || !membership.IsRecent(r.began) {
		*r = reopening{began: time.Now()}
	}

	state.phase = returning
	state.hold = min(2*max(c.earnedHold(), firstHold), maxHold)

	// The former primary still has the tickets. It would go on forwarding vouchers, and holding results back for them.
	if former := state.move.former; former != nil {
		c.reopen(former)
	}
	state.move = move{}

	for _, k := range c.conns {
		k.resumeStream()
	}

	// The successor's stream may be waiting for a roll call, which no longer counts.
	if wasMoving {
		c.confirmHeld()
	}
	c.retryLoop.wake()
	c.retryLoop.hurry()
}

// earnedHold returns the hold, or 0 if the single stream has worked for long enough to make up for earlier failures.
func (c *Client) earnedHold() time.Duration {
	if time.Duration(c.now()-c.streams.since) > maxHold {
		return 0
	}
	return c.streams.hold
}

// resumeStream reopens the replica's stream as part of the current reopening, if it is suspended.
func (k *conn) resumeStream() {
	if k.suspended {
		r := &k.c.confirm.reopening
		r.streams = r.streams.With(k.index)
		k.suspended = false
		close(k.resume)
	}
}

// suspend closes the replica's stream until resumeStream is called.
func (k *conn) suspend() {
	if k.up {
		k.up = false
		k.suspended = true
		k.dismissed = true
		k.resume = make(chan struct{})
		k.c.confirm.reopening.drop(k.index)
		k.c.each(func(s *Session) { s.opening[k.index] = opening{} })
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
