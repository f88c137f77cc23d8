package consensus

import "github.com/pbft-go/pbft/internal/protocol/message"

// This file lets a lagging replica catch up (storage.md section 9). A replica learns that it lags from a
// certificate, which proves that a quorum executed batches that it has not. The low watermark h follows the
// certificate immediately, and the replica keeps voting above h, since voting requires bodies but no state.
//
// There are two ways to close the gap below h. As long as the others still have the batches and the gap is
// shrinking, the replica executes each batch that f+1 others report as committed, which keeps its history complete.
// Otherwise, or if those batches are numerous and larger than the state, it fetches the state that the certificate
// proves.

const (
	// cheapReplay is how many bytes of batches are worth fetching for the sake of a complete history, however small the
	// state is.
	cheapReplay = 4 << 20
	// longGap is the number of missing batches above which their bodies are at first fetched a few at a time.
	longGap = 128
	// firstBodies is the number of bodies that each source is initially asked for if the gap exceeds longGap.
	firstBodies = 4
)

// replayCost estimates what it costs to close the gap by fetching batches.
type replayCost struct {
	bodies   int  // bodies is the number of fetched bodies that have been executed since the replica fell behind.
	meanSize int  // meanSize is a moving average of their sizes.
	rejected bool // rejected reports whether the state was found to be cheaper.
}

// catchUp is the progress of a lagging replica. Its deadlines use a separate clock, which stops while too few peers
// could answer. The others may all have been killed, and may be back in a moment with every batch.
type catchUp struct {
	// clock counts the ticks during which f+1 peers could have answered the queries.
	clock uint64
	// since is the value of clock when the replica fell behind or, after that, last executed a batch.
	since      uint64
	executed   uint64 // executed is the value of lastExec at that time.
	gap        uint64 // gap is the number of batches between lastExec and h at gapAt.
	gapAt      uint64 // gapAt is the value of clock when gap was measured.
	askedAt    uint64 // askedAt is the tick of the last FetchCommitted for numbers up to h.
	askAt      uint64 // askAt is the tick of the next FetchCommitted, or 0 if the replica is not behind.
	askEvery   uint64 // askEvery is the current interval between those queries, in ticks.
	installing uint64 // installing is the checkpoint whose state the host is fetching, or 0.
	replay     replayCost

	// target is the newest certificate that h had reached at the last call of trackCertificate.
	target *message.Certificate
	// nextTarget is the certificate that will become the target once its record is durable.
	nextTarget *message.Certificate
}

// startCatchUp starts catching up if h is above the last batch that was handed to execution.
func (r *Replica) startCatchUp() {
	r.trackCertificate()

	if c := &r.catchUp; r.h > r.execSent && c.askAt == 0 {
		r.restartCatchUpClock()

		// The first query waits, because most of the missing batches may already be in flight.
		c.askEvery = r.retryAfter()
		c.askedAt = r.tick
		c.askAt = r.tick + c.askEvery
	}
}

// isBehind reports whether a certified checkpoint is above the last executed batch. A replica that has just started
// without data has no certificate yet, so it takes the word of f+1 peers.
func (r *Replica) isBehind() bool {
	return r.lastExec < r.h || (r.h == 0 && r.countPeers(func(p *peer) bool { return p.status.H > r.lastExec }) > r.f)
}

// trackCertificate holds on to a certificate until h has reached it. Under load a newer certificate may always be
// waiting for its sync, so h might never reach the newest one.
func (r *Replica) trackCertificate() {
	c := &r.catchUp
	if c.nextTarget == nil || c.nextTarget.N() <= r.h {
		c.target = c.nextTarget
		c.nextTarget = r.ckpt.stable
	}

	// The watermark may already have reached the newest certificate too.
	if c.nextTarget.N() <= r.h {
		c.target = c.nextTarget
	}
}

// restartCatchUpClock restarts the deadlines by which a batch must be executed and the gap must shrink.
func (r *Replica) restartCatchUpClock() {
	c := &r.catchUp
	c.since = c.clock
	c.executed = r.lastExec
	c.gap = r.h - r.lastExec
	c.gapAt = c.clock
}

// continueCatchUp asks for the committed batches up to h. It asks for the state instead if no batch arrives, or if
// the others execute faster than this replica can catch up.
func (r *Replica) continueCatchUp() {
	r.noteCertificate() // A new epoch may have brought a certificate.

	// While the peers may have a different history, catching up with them could destroy the only good state
	// (ext_survivor.go).
	r.askAboutPast()
	if r.mayBeSurvivor() {
		return
	}

	// A replica that discards its state is behind like any other, so the rest of this function fetches a new one.
	r.discardWrongState()

	// Catching up ends at h. The batches above it are repaired through Status messages.
	progress := &r.catchUp
	if r.h <= r.execSent {
		progress.askAt = 0
		progress.installing = 0
		progress.replay = replayCost{}
		return
	}
	if progress.askAt == 0 {
		return // The replica was restored, and InStart is still to come.
	}
	if r.execSent >= progress.installing {
		progress.installing = 0 // The batches arrived before the state did.
	}

	// A restart can hand more than a window of batches to execution at once. Until enough have been executed, the log
	// has no room for answers, so the wait must not count towards a state transfer.
	if r.execSent-r.lastExec >= r.c.Window {
		r.restartCatchUpClock()
		return
	}

	// Progress restarts the deadline for the next batch, and ends the backoff of the queries.
	if r.lastExec != progress.executed {
		progress.since = progress.clock
		progress.executed = r.lastExec
		progress.askEvery = r.retryAfter()

		// Once all batches of the last answer have been handed to execution, waiting would only leave it idle.
		next := r.peek(r.execSent + 1)
		exhausted := next == nil || !next.committed
		if exhausted && r.tick > progress.askedAt+1 {
			progress.askAt = r.tick
		}
	}

	if r.tick < progress.askAt {
		return
	}

	// Silence suggests that the batches are gone only if enough peers were there to answer.
	if r.peersCouldAnswer() {
		// The cap keeps a long pause, such as a stall of this replica, from counting in full.
		progress.clock += min(r.tick-progress.askedAt, r.busyInterval())
	}

	// The state is needed if batches cannot build it, if the gap is not shrinking, or if no batch arrives at all. A
	// transfer that is already under way is offered the newest certificate.
	if progress.installing != 0 || !r.mayReplay() || r.measureGap() || r.isReplayStalled() {
		r.requestState()
	}

	// The state covers the missing batches, and fetching them too would slow its transfer down.
	if progress.installing != 0 {
		progress.askedAt = r.tick
		progress.askAt = r.tick + r.c.RetryFirst
		return
	}

	progress.askEvery = min(2*progress.askEvery, r.busyInterval())
	progress.askedAt = r.tick
	progress.askAt = r.tick + progress.askEvery
	r.fetchUnknown()
}

// isReplayStalled reports whether catching up has executed no batch for too long. The limit allows one round trip for
// learning the batch's digest, and another for fetching its body.
func (r *Replica) isReplayStalled() bool {
	return r.catchUp.clock-r.catchUp.since >= r.timeout()/2+2*r.ticksToQuorum()
}

// weighReplay is called when the batch at s has been executed. It asks for the state if the batches that are still
// missing appear to be larger than the state. It does so at most once until the replica has caught up, since the
// batches that are ordered during the transfer must be replayed sooner or later.
func (r *Replica) weighReplay(s *slot, bodySize, stateSize int) {
	replay := &r.catchUp.replay
	if s.fetch.tries == 0 || r.h <= r.execSent || replay.rejected {
		return
	}

	// The sizes of the missing batches are unknown, so those that have been fetched stand in for them.
	replay.bodies++
	replay.meanSize += (bodySize - replay.meanSize) / min(replay.bodies, 8)

	// A complete history is worth a quarter more traffic than the state would take.
	affordable := max(stateSize+stateSize/4, cheapReplay) / max(replay.meanSize, 1)

	// If the gap is short, many bodies are already on their way, and fetching the state would only add traffic.
	if replay.bodies >= firstBodies && r.h-r.execSent > uint64(max(affordable, longGap)) {
		replay.rejected = true
		r.requestState()
	}
}

// replayWindow returns how many bodies may be outstanding at one source during catch-up. If the gap is long, this
// number starts small and doubles with each round trip, so that little has been fetched in vain if the state turns
// out to be cheaper.
func (r *Replica) replayWindow() int {
	if c := &r.catchUp.replay; r.h > r.execSent+longGap && !c.rejected {
		return min(firstBodies+c.bodies/max(len(r.members)-1, 1), message.MaxFetch)
	}
	return message.MaxFetch
}

// fetchUnknown asks which batches are committed, for as many numbers as the log has room for. It skips leading
// entries that are known to be committed and only lack their bodies.
func (r *Replica) fetchUnknown() {
	first := r.execSent + 1
	last := r.execSent + min(r.c.Window, message.MaxCommitted)
	for s := r.peek(first); s != nil && s.committed; s = r.peek(first) {
		first++
	}

	if first <= min(last, r.h) {
		r.send(Everyone, &message.FetchCommitted{From: first, To: last})
	}
}

// peersCouldAnswer reports whether f+1 peers that are able to report committed batches have been heard from since
// the last query. With this threshold, f faulty replicas can neither stop the catch-up clock by staying silent nor
// keep it running on their own.
func (r *Replica) peersCouldAnswer() bool {
	return r.countPeers(func(p *peer) bool {
		return p.heardAt >= r.catchUp.askedAt && reportsCommitted(p.status.Status)
	}) > r.f
}

// measureGap measures the gap once per timeout. It reports whether the gap has failed to shrink by an eighth since
// the last measurement.
func (r *Replica) measureGap() bool {
	c := &r.catchUp
	if c.clock-c.gapAt < r.timeout() {
		return false
	}

	old := c.gap
	c.gap = r.h - r.lastExec
	c.gapAt = c.clock
	return c.gap > old-old/8
}

// requestState asks the host to fetch a certified state. During the transfer it passes on newer certificates too,
// so that the host can fetch whichever state the others still have, up to the newest.
func (r *Replica) requestState() {
	r.trackCertificate()

	// A state is of use only if it is newer than what execution has been given, and than the one already requested.
	c := &r.catchUp
	if c.target == nil || c.target.N() <= max(r.execSent, c.installing) {
		return
	}

	if c.installing == 0 {
		r.event(Event{Kind: EvBehind, N: c.target.N()})
	}
	c.installing = c.target.N()
	r.out.Install = c.target
}

// onStateInstalled continues from the state that the host installed.
func (r *Replica) onStateInstalled(state *message.State, executed *Executed) {
	r.catchUp.installing = 0
	if state.N <= r.lastExec {
		return // The batches arrived before the state did.
	}
	assertf(state.N <= r.h || r.inWindow(state.N),
		"the state after batch %d was installed, but the stable checkpoint is at %d", state.N, r.h)

	// The batches that the state covers will never be executed here, so onExecuted will not free their entries.
	for i := range r.tail {
		if t := &r.tail[i]; t.n != 0 && t.n <= state.N {
			r.freeSlot(t)
		}
	}

	// Later batches may have been handed to execution during the transfer, so execSent must not move back.
	r.lastExec = state.N
	if state.N > r.execSent {
		r.execSent = state.N
		r.lastTimeUS = state.LastTimeUS
	}
	r.lastCommitted = max(r.lastCommitted, state.N)
	r.highest = max(r.highest, state.N)
	r.awaited = max(r.awaited, state.N)
	r.advanceCommitted()

	// Whatever the core would have learned by executing the skipped batches now has to come from the state.
	r.ckpt.replaced(state.N)
	r.orderedEpoch(executed.Next)
	r.reachedBoundary(state)
	r.replaceWindows(executed.Windows)
	r.wake.clock = executed.Clock
	r.wake.mayWait = false
	r.wake.behind = false
	r.setWake(executed.WakeUS, true)

	// There is no telling who lost rights in those batches, so no earlier check of a client's rights still counts.
	if r.c.Limits.Signed {
		r.revoked.AddAll(state.N)
	}

	r.event(Event{Kind: EvInstalled, N: state.N})
	r.timers.progressed(r.tick)
	r.tryExecute()

	// The others may have moved on during the transfer. The batches between the state and h come from their logs, and
	// are asked for without the usual delay.
	r.startCatchUp()
	if r.h > r.execSent {
		r.restartCatchUpClock()
		r.catchUp.askEvery = r.retryAfter()
		r.catchUp.askAt = r.tick
	}

	// A recorded epoch may have been waiting for the execution of batches that the state has replaced.
	r.enterNextEpoch()
}

// replaceWindows adopts the client table of an installed state, and drops the pending requests that it shows to be
// closed. Where clients have keys, it drops all pending requests.
func (r *Replica) replaceWindows(windows []Window) {
	// A client that is missing from windows is not in the new table, and must not keep its old window.
	for _, c := range r.pend.clients { //maporder: every client is treated the same way
		r.pend.forget(c)
	}
	for i := range windows {
		r.pend.setWindow(&windows[i])
	}

	for e := r.pend.all.Front(); e != nil; {
		g := e.Value.(*group)
		e = e.Next() // g may be removed from the list below.

		// The windows say nothing of a barrier, or of a client that the table has forgotten. A primary that kept such a
		// group would never propose it again, and would wait for it for ever.
		skipped := g.proposed != 0 && g.proposed <= r.lastExec

		r.dropIf(g.client, func(x uint64, of *group) bool {
			// Where clients have keys, their rights may have changed in the new state, so they have to retry.
			return of == g && (r.c.Limits.Signed || skipped || g.client.closed(x))
		})
	}
}
