package pbftclient

import (
	"slices"
	"time"

	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/wire"
)

// When the primary changes, all clients of a crowd lose their one stream at the same moment. If each of them returned
// to all streams, that would cost far more than the view change itself. Such a client therefore moves: it opens a
// stream only to the likely successor, and keeps its tickets. Once the successor says that it leads, the client makes a
// roll call through it, in which the other replicas vouch for their epoch and view. A quorum thus confirms the new
// stream, just as its greetings would. If anything else happens, the client returns to all streams after all.
//
// A frozen primary gives no sign on which to move. Its clients wait until their requests count as lost, and then need
// all streams, in order to send those requests to the backups.

// A move is the client's way from one primary to the next.
type move struct {
	// former is the previous primary. If it is still there, its stream stays open for the answers that it owes.
	former *conn

	// awaitsFormer is set if the new primary has reported a stored result, for which only the former one has vouchers.
	awaitsFormer bool

	nonce   uint64     // nonce identifies the roll call. It is 0 until the successor says that it leads.
	asked   time.Time  // asked is when the roll call began.
	present quorum.Set // present holds the replicas that have answered it.
}

// leavePrimary reacts to the primary's stream failing, or to the primary saying that it no longer leads. view is the
// last view that it has named. If the client cannot move, it returns to all streams, and logs why as the reason.
func (c *Client) leavePrimary(why string, view uint64) {
	state := &c.streams
	former := state.through
	if state.phase != vouched || !c.isCrowded(former) {
		c.useAllStreams(why)
		return
	}

	next := c.successor(max(view, c.view+1))
	tickets := slices.DeleteFunc(slices.Clone(state.tickets), func(t wire.Ticket) bool { return t.Replica == next.index })
	if former.up {
		tickets = append(tickets, former.takeTicket())
	}
	if !c.canCallRoll(next, tickets) {
		c.useAllStreams(why)
		return
	}

	c.log.Debug("moving to the next primary", "why", why, "replica", next.index)
	*state = streams{
		phase: moving, since: c.now(), through: next, tickets: tickets, hold: c.earnedHold(), move: move{former: former},
	}

	// The successor's greeting still counts if the other streams have to follow.
	c.confirm.reopening = reopening{began: time.Now()}
	next.resumeStream()
}

// successor returns the first replica that leads the given view or a later one, among those for which the primary has a
// ticket. The others were out of action when the client gave up their streams.
func (c *Client) successor(view uint64) *conn {
	for ; ; view++ {
		k := c.primaryOf(view)
		if slices.ContainsFunc(c.streams.tickets, func(t wire.Ticket) bool { return t.Replica == k.index }) {
			return k
		}
	}
}

// canCallRoll reports whether a replica and the issuers of the tickets are a quorum, and it takes roll calls.
func (c *Client) canCallRoll(through *conn, tickets []wire.Ticket) bool {
	return 1+len(tickets) >= c.quorum() && through.info.RollCalls
}

// isSuccessor reports whether the client is moving to this replica.
func (k *conn) isSuccessor() bool { return k.c.streams.phase == moving && k.c.streams.through == k }

// advanceMove takes the next step of a move, after a message with the given vouchers has arrived from the successor.
func (c *Client) advanceMove(vouchers []wire.Voucher) {
	state := &c.streams
	next := state.through
	leader := c.primaryOf(next.info.View)

	switch {
	case !next.agrees():
		c.useAllStreams("a replica is in another epoch")
	case state.move.nonce != 0:
		c.countRoll(vouchers)
	case !next.info.Normal, leader == state.move.former:
		// The view change has not ended, or has not begun.
	case leader != next:
		c.useAllStreams("another replica has become the primary")
	default:
		state.move.nonce = random()
		state.move.asked = time.Now()
		state.move.present = quorum.SetOf(next.index)
		next.rollCall = &wire.RollCall{Nonce: state.move.nonce, Tickets: state.tickets}
		next.wakeUp()
	}
}

// countRoll counts the answers to the roll call, and ends the move once they are a quorum.
func (c *Client) countRoll(vouchers []wire.Voucher) {
	m := &c.streams.move
	for i := range vouchers {
		v := &vouchers[i]
		if v.N != 0 || v.Read != m.nonce {
			continue
		}

		k := c.issuerOf(v)
		if k == nil || v.Epoch != c.epoch || !v.MAC.Equal(k.voucherKey.RollCall(v.Epoch, v.View, m.nonce)) {
			c.useAllStreams("a voucher is wrong, or its replica has restarted or is in another epoch")
			return
		}
		m.present = m.present.With(k.index)
		c.learn(k, v.View)
	}

	if c.voters.Decide(m.present) {
		c.arrive()
	}
}

// arrive ends a move for which a quorum has vouched, and sends the outstanding requests to the new primary.
func (c *Client) arrive() {
	state := &c.streams
	m := &state.move
	if !membership.IsRecent(m.asked) || c.ahead() != 0 || c.confirm.refusal != nil {
		c.useAllStreams("the roll call confirms nothing")
		return
	}

	// For as long as it is recent, the roll call also confirms any other streams that the client turns out to need.
	c.confirm.reopening = reopening{present: m.present, began: m.asked}
	c.admitStreams(quorum.SetOf(state.through.index))
	if target, isPrimary := c.target(); target != state.through || !isPrimary {
		c.useAllStreams("too few replicas are in the successor's view")
		return
	}

	// The whole crowd is about to repeat its requests, and the move has shown how long that may take.
	now := c.now()
	c.refreshWaits(now)
	c.pace.expectWait(time.Duration(now - state.since))

	state.phase = vouched
	if m.former.up {
		state.phase = entering
	}
	state.since = now
	c.log.Debug("moved to the new primary", "replica", state.through.index, "view", c.view)

	c.each(func(s *Session) { s.resendFrom(m.former) })
	c.retryLoop.wake()
}

// resendFrom queues the requests again that are in flight to a replica.
func (s *Session) resendFrom(k *conn) {
	s.out.each(func(r *slot) {
		if r.inFlight > 0 && r.to == k.index {
			r.lost = false
			s.requeue(r)
		}
	})
}

// loseFormer handles the end of the previous primary's stream, which is no fault: it has either just failed, or has
// handed over in order to stop.
func (c *Client) loseFormer() {
	state := &c.streams
	if state.move.awaitsFormer {
		c.useAllStreams("a stored result has no vouchers")
		return
	}
	if state.phase == entering {
		state.phase = vouched
		state.served = false // The vouchers so far may have come through the former primary.
	}

	for _, r := range c.reads {
		if r.through == state.move.former {
			r.answers.Clear()
			r.excused = 0
			c.askThrough(r)
			state.through.wakeUp()
		}
	}
}

// noticeStored handles a request that the primary says it has executed earlier. No vouchers follow a stored result, so
// the other replicas can confirm it only on streams of their own. This affects the requests that were being ordered
// when the former primary died, which in a small, busy crowd may be a third of all that are outstanding.
func (c *Client) noticeStored() {
	switch state := &c.streams; {
	case state.move.former != nil && state.move.former.up:
		state.move.awaitsFormer = true
	case state.phase == vouched, state.phase == moving:
		c.useAllStreams("a stored result has no vouchers")
	}
}

// moveLimit returns how long a move may take. Once the successor shows that a view change is under way, streams to the
// other replicas would only add to the load that delays it.
func (c *Client) moveLimit() time.Duration {
	next := c.streams.through
	if next.connected() && (!next.info.Normal || next.info.View > c.view) {
		return maxStretch * c.patience()
	}
	return c.pace.clientWait.timeout(c.patience())
}
