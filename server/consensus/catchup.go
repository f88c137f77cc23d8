package consensus

import (
	"github.com/pbft-go/pbft/server/message"
)

// How a lagging replica catches up (docs/protocol.md section 9). A certificate proves that a quorum
// executed batches which this replica did not. The low watermark h follows the certificate at once,
// and the replica keeps voting above h, since votes need bodies and no state. For the entries below
// h there are two ways. As long as the others still have the batches and the gap shrinks, the
// replica executes each batch that f+1 others report as committed: this leaves no gap in its
// history. Otherwise it fetches the state that the certificate proves.

// catchUp is the progress of a lagging replica. Its deadlines run by a clock of its own,
// which stops while nobody could answer: the others may all have been killed, and be back
// in a moment with every batch.
type catchUp struct {
	clock      uint64 // ticks between queries that f+1 others could have answered
	since      uint64 // by clock: when the last batch was executed while behind, or when the replica fell behind
	executed   uint64 // lastExec at since
	gap        uint64 // batches between lastExec and h at gapAt
	gapAt      uint64 // by clock
	askedAt    uint64 // tick of the last FetchCommitted for numbers below h
	askAt      uint64 // tick of the next one; 0: not behind
	askEvery   uint64
	installing uint64 // checkpoint whose state the host is fetching, 0: none

	target     *message.Certificate // the newest certificate that h has reached, as of the last trackCertificate
	nextTarget *message.Certificate // a newer one whose record is not durable yet
}

// startCatchUp starts to catch up if h is above the last batch that was given to execution.
func (r *Replica) startCatchUp() {
	r.trackCertificate()
	if c := &r.catchUp; r.h > r.execSent && c.askAt == 0 {
		r.restartCatchUpClock()
		c.askEvery = r.retryAfter()
		c.askedAt, c.askAt = r.tick, r.tick+c.askEvery // most batches may be in flight already
	}
}

// isBehind reports whether a certificate is above the last executed batch. A replica that has just
// started without data has no certificate yet, so it takes the word of f+1 peers.
func (r *Replica) isBehind() bool {
	return r.lastExec < r.h || r.h == 0 && r.countPeers(func(p *peer) bool { return p.status.H > r.lastExec }) > r.f
}

// trackCertificate keeps a certificate until h has reached it. Under load a newer one is
// always being written to the log, so the newest certificate is never that of h.
func (r *Replica) trackCertificate() {
	c := &r.catchUp
	if c.nextTarget == nil || c.nextTarget.N() <= r.h {
		c.target, c.nextTarget = c.nextTarget, r.ckpt.stable
	}
	if c.nextTarget.N() <= r.h {
		c.target = c.nextTarget
	}
}

// restartCatchUpClock restarts the deadlines by which a batch must be executed and the
// gap must shrink.
func (r *Replica) restartCatchUpClock() {
	c := &r.catchUp
	c.since, c.executed = c.clock, r.lastExec
	c.gap, c.gapAt = r.h-r.lastExec, c.clock
}

// continueCatchUp asks for the committed batches up to h. It asks for the state instead
// if no batch comes, or if the others execute faster than this replica.
func (r *Replica) continueCatchUp() {
	r.noteCertificate() // an epoch may have begun with one
	r.discardWrongState()
	c := &r.catchUp
	if r.h <= r.execSent {
		c.askAt, c.installing = 0, 0
		return
	}
	if c.askAt == 0 {
		return // restored, InStart is still to come
	}
	if r.execSent >= c.installing {
		c.installing = 0 // the batches came before the state
	}
	if r.execSent-r.lastExec >= r.c.Window { // after a restart: the log has no room for answers yet
		r.restartCatchUpClock()
		return
	}
	if r.lastExec != c.executed {
		c.since, c.executed = c.clock, r.lastExec
		c.askEvery = r.retryAfter()
		if s := r.peek(r.execSent + 1); (s == nil || !s.committed) && r.tick > c.askedAt+1 {
			c.askAt = r.tick // every batch of the last answer is executed
		}
	}
	if r.tick < c.askAt {
		return
	}
	if r.peersCouldAnswer() {
		c.clock += min(r.tick-c.askedAt, r.busyInterval()) // the difference is larger only if this replica itself stood still
	}
	if c.installing != 0 || r.needsState() || r.measureGap() || c.clock-c.since >= r.timeout()/2+2*r.ticksToQuorum() {
		r.requestState()
	}
	if c.installing != 0 { // the state covers these batches, and fetching them would slow it down
		c.askedAt, c.askAt = r.tick, r.tick+r.c.RetryFirst
		return
	}
	c.askEvery = min(2*c.askEvery, r.busyInterval())
	c.askedAt, c.askAt = r.tick, r.tick+c.askEvery
	r.fetchUnknown()
}

// fetchUnknown asks which batches are committed, as far as the log has room, but not for those at its
// beginning that only wait for their bodies.
func (r *Replica) fetchUnknown() {
	first, last := r.execSent+1, r.execSent+min(r.c.Window, message.MaxCommitted)
	for s := r.peek(first); s != nil && s.committed; s = r.peek(first) {
		first++
	}
	if first <= min(last, r.h) {
		r.send(Everyone, &message.FetchCommitted{From: first, To: last})
	}
}

// peersCouldAnswer reports whether f+1 peers that report committed batches were heard since the
// last query. It takes f+1, so f liars cannot make this replica wait forever.
func (r *Replica) peersCouldAnswer() bool {
	return r.countPeers(func(p *peer) bool {
		return p.heardAt >= r.catchUp.askedAt && reportsCommitted(p.status.Status)
	}) > r.f
}

// measureGap measures the gap once per timeout. It reports true if the gap has not shrunk
// by an eighth since the last measurement.
func (r *Replica) measureGap() bool {
	c := &r.catchUp
	if c.clock-c.gapAt < r.timeout() {
		return false
	}
	old := c.gap
	c.gap, c.gapAt = r.h-r.lastExec, c.clock
	return c.gap > old-old/8
}

// fetchCommitted asks all peers which batches are committed from number first on, as many
// as the log has room for.
func (r *Replica) fetchCommitted(first uint64) {
	r.send(Everyone, &message.FetchCommitted{From: first, To: first + min(r.c.Window, message.MaxCommitted) - 1})
}

// requestState asks the host to fetch a certified state. While the host does, newer certificates go
// to it as well: it may fetch any state up to the newest, whichever the others have.
func (r *Replica) requestState() {
	r.trackCertificate()
	c := &r.catchUp
	if c.target == nil || c.target.N() <= max(r.execSent, c.installing) {
		return
	}
	if c.installing == 0 {
		r.event(Event{Kind: EvBehind, N: c.target.N()})
	}
	c.installing, r.out.Install = c.target.N(), c.target
}

// onStateInstalled continues from the state that the host installed.
func (r *Replica) onStateInstalled(s *message.State, windows []Window, next *message.Epoch) {
	r.catchUp.installing = 0
	if s.N <= r.lastExec {
		return
	}
	assertf(s.N <= r.h || r.inWindow(s.N), "state of %d installed, stable is %d", s.N, r.h)
	for i := range r.tail {
		if t := &r.tail[i]; t.n != 0 && t.n <= s.N {
			r.freeSlot(t)
		}
	}
	r.lastExec = s.N
	if s.N > r.execSent {
		r.execSent, r.lastTimeUS = s.N, s.LastTimeUS
	}
	r.lastCommitted = max(r.lastCommitted, s.N)
	r.highest, r.awaited = max(r.highest, s.N), max(r.awaited, s.N)
	r.advanceCommitted()
	r.ckpt.replaced(s.N)
	r.orderedEpoch(next)
	r.reachedBoundary(s)
	r.replaceWindows(windows)
	if r.c.Limits.Signed {
		r.revoked = revocations{installed: s.N}
	}
	r.event(Event{Kind: EvInstalled, N: s.N})
	r.timers.progressed(r.tick)
	r.tryExecute()
	r.startCatchUp()
	if c := &r.catchUp; r.h > r.execSent { // the batches above the state come from the log
		r.restartCatchUpClock()
		c.askEvery, c.askAt = r.retryAfter(), r.tick
	}
	r.enterNextEpoch()
}

// replaceWindows adopts the client table of an installed state and drops the requests
// that were executed in it.
func (r *Replica) replaceWindows(windows []Window) {
	for _, c := range r.pend.clients { //maporder: each is treated alike
		c.known, c.low = false, 0
		r.pend.removeIdle(c)
	}
	for i := range windows {
		r.pend.setWindow(&windows[i])
	}
	for e := r.pend.all.Front(); e != nil; {
		g := e.Value.(*group)
		e = e.Next() // g may leave the list
		r.dropIf(g.client, func(x uint64, of *group) bool {
			// Where clients have keys, their rights are unknown now: they ask again.
			return of == g && (r.c.Limits.Signed || g.client.closed(x, r.c.ClientWindow))
		})
	}
}
