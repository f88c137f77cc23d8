package execution

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// Refilling is the protocol by which replicas copy missing parts of the history from each other; see
// docs/operations.md#disks. Like the consensus core, it has no goroutines, clocks or I/O. Time is measured in ticks of
// 10 ms.
//
// A batch has four parts: its body, its results, its events, and its link in the history tree (archive.Link). A page is
// a range of batches from one voter, its source. The voters that are asked to confirm it are its confirmers.
//
// A replica that lacks something asks all voters what they hold, and then fetches one page at a time, newest first. It
// keeps the parts that the history tree proves. For any others, it asks the remaining voters to confirm the page.
//
//	refill.go         what to fetch, from whom and when
//	refill_page.go    receiving and verifying a page
//	refill_serve.go   answering other replicas

// A RefillStore is a replica's history.
type RefillStore interface {
	// Holdings returns what the store holds.
	Holdings() archive.Holdings
	// Record returns batch n, or nil. Without body, it also returns a batch whose body is damaged.
	Record(n uint64, body bool) *archive.Record
	// Frontier returns the peaks of the replica's history tree.
	Frontier() *crypto.Frontier
	// Guessing reports whether the store is still reconstructing links; see archive.Guesser.
	Guessing() bool

	// Wanted returns the batches that the store should hold, except for those that it is still saving.
	Wanted() archive.Ranges
	// Withdrawn returns the batches that the store has found in a wrong branch of its history. Other replicas may hold
	// the same branch, so only copies that the history tree proves may replace them.
	Withdrawn() archive.Ranges
	// Full reports whether the store has to save what it was given before it can take more.
	Full() bool
	// Add stores a verified record, which has every part that the store already holds of that batch.
	Add(*archive.Record)
}

const (
	pollTicks   = 100  // how often the voters are asked what they hold, while anything is missing
	forgetTicks = 1500 // how long their answers are believed
	// pageTicks is the deadline for a page. It doubles each time that a source misses it, up to maxDoublings times.
	pageTicks          = 500
	maxRefillDoublings = 5

	// A source that has failed is asked again after a pause that doubles from pollTicks. maxPause applies if f+1 voters
	// hold a missing batch, and not all of its copies have been refused. Otherwise there is little hope, and each
	// attempt costs another transfer.
	maxPause         = 3000
	maxHopelessPause = 360_000
	// A source also rests for one tick per wasteBytes that it has sent in vain.
	wasteBytes = 16 << 10

	// While the replica executes requests, it transfers pages for only one part in busyShare of the time. minPageTicks
	// limits their rate where they are too quick to measure, and burstTicks is the unused time that may be made up for.
	// The scenario "refill" of tools/faults fails if refilling costs a client more than a fifth of its throughput.
	busyShare    = 16
	minPageTicks = 8
	burstTicks   = 10
)

// A Refiller fills the gaps in one replica's history, and serves that history to others.
type Refiller struct {
	Cluster crypto.ClusterID
	Self    int
	Store   RefillStore

	voters  []int
	peers   [protocol.MaxReplicas]peer
	now     uint64
	busy    bool
	pollAt  uint64 // pollAt is when the voters may next be asked what they hold.
	readyAt uint64 // readyAt is when a busy replica may ask for the next page.
	turn    uint64 // turn is the time that the latest source had used when it was chosen.
	page    *page  // page is the page in progress, or nil.

	received uint64
}

// peer is what a Refiller knows about another replica.
type peer struct {
	holds     archive.Holdings // holds is only the peer's claim.
	guessing  bool
	heardAt   uint64
	polled    bool // polled is set while the peer owes an answer about its holdings.
	roundTrip uint64

	// used is the time spent on this source. The source with the least goes next, so a slow or lying one wastes no more
	// than its share.
	used       uint64
	doublings  int
	restsUntil uint64

	tried    archive.Ranges // tried holds the batches that the peer has failed to supply since its last pause.
	failedAt uint64
	pause    uint64
	refused  archive.Ranges // refused holds the batches that the peer has sent, but that could not be verified.

	sending outgoing
}

// Tick advances the time. busy says whether the replica has executed requests since the last call.
func (r *Refiller) Tick(now uint64, voters []int, busy bool, post Post) {
	r.now = max(r.now, now)
	r.busy = busy

	// Only the voters of one epoch may confirm a page together, so a change of voters drops the page in progress.
	if !slices.Equal(voters, r.voters) {
		r.voters = voters
		r.page = nil
	}
	if r.page != nil && r.now >= r.page.deadline {
		r.expire(r.page)
	}

	for i := range r.peers {
		p := &r.peers[i]

		// The claims of a peer that has fallen silent or left must not count as copies for ever.
		if !r.isHeard(i) || !slices.Contains(voters, i) {
			p.holds = archive.Holdings{}
		}

		// Once the longest possible deadline has passed, the peer will not ask for the rest of its page.
		if r.now > p.sending.askedAt+pageTicks<<maxRefillDoublings {
			p.sending = outgoing{}
		}
	}

	if r.now >= r.pollAt {
		r.poll(post)
	}
	r.fetch(post)
}

// isHeard reports whether peer i has recently said what it holds.
func (r *Refiller) isHeard(i int) bool {
	return r.peers[i].heardAt > 0 && r.now <= r.peers[i].heardAt+forgetTicks
}

// lacking returns, for each part, the batches of which the store should hold that part but does not.
func (r *Refiller) lacking() (lacks archive.Holdings, some bool) {
	wanted := r.Store.Wanted()
	held := r.Store.Holdings()

	// There is no need to fetch links that the store may yet reconstruct by itself.
	if r.Store.Guessing() {
		held[archive.Proof] = wanted
	}

	for part := range lacks {
		lacks[part] = wanted.Minus(held[part])
		some = some || len(lacks[part]) > 0
	}
	return lacks, some
}

// claimed returns the parts of sought of which the other voters claim to hold at least the given number of copies.
func (r *Refiller) claimed(sought archive.Holdings, copies int) archive.Holdings {
	for part := range sought {
		var claims []archive.Ranges
		for _, i := range r.voters {
			claims = append(claims, r.peers[i].holds[part].Intersect(sought[part]))
		}
		sought[part] = archive.InAtLeast(copies, claims)
	}
	return sought
}

// enough returns the number of voters among which at least one is correct.
func (r *Refiller) enough() int { return protocol.WeakQuorum(max(len(r.voters), 1)) }

// poll asks the voters what they hold, if anything is missing, and ends the pauses that are over.
func (r *Refiller) poll(post Post) {
	if _, some := r.lacking(); !some {
		return
	}
	r.pollAt = r.now + pollTicks

	// Retrying soon is worthwhile only if f+1 voters hold a missing batch, and not all of its copies have been refused.
	longestPause := uint64(maxHopelessPause)
	if s := r.Status(); len(s.Missing.Minus(s.Unconfirmed)) > 0 {
		longestPause = maxPause
	}

	for _, i := range r.voters {
		if i == r.Self {
			continue
		}

		// After its pause, a source gets another chance at the batches that it has failed to supply.
		p := &r.peers[i]
		if p.tried != nil && r.now >= p.failedAt+min(p.pause, longestPause) {
			p.tried = nil
			p.pause = min(2*p.pause+pollTicks, longestPause)
		}

		p.polled = true
		post(message.ReplicaID(i), &message.FetchHistory{Subject: message.HistoryHoldings})
	}
}

// data returns the batches of which h lists a part that users can read.
func data(h archive.Holdings) archive.Ranges {
	return h[archive.Batch].Union(h[archive.Results]).Union(h[archive.Events])
}

// Receive handles an answer from another replica, and ignores anything that was not asked for.
func (r *Refiller) Receive(from int, answer *message.HistoryAnswer, now uint64, post Post) {
	r.now = max(r.now, now)
	r.received += uint64(len(answer.Data))

	switch page := r.page; {
	case !slices.Contains(r.voters, from):
		return
	case answer.Subject == message.HistoryHoldings && r.peers[from].polled:
		p := &r.peers[from]
		p.holds, p.guessing = readHoldings(answer.Data)
		p.polled = false
		p.heardAt = r.now
		polledAt := r.pollAt - pollTicks
		p.roundTrip = r.now - polledAt

		// Only voters whose holdings are known are asked to confirm. The others have until the next tick to answer,
		// so that the first page does not go without them.
		if slices.ContainsFunc(r.voters, func(i int) bool { return r.peers[i].polled }) {
			return
		}
	case page == nil || answer.Last != page.Last:
		return
	case answer.Subject == message.HistoryRecords && from == page.source && page.candidates == nil:
		r.receiveRecords(page, answer, post)
	case answer.Subject == message.HistoryMarks && page.awaited[from]:
		r.receiveDigests(page, from, answer.Data)
	default:
		return
	}

	r.fetch(post)
}

// fetch asks for the next page, if there is one and its time has come.
func (r *Refiller) fetch(post Post) {
	yieldsToClients := r.busy && r.now < r.readyAt
	if r.page != nil || r.Store.Full() || yieldsToClients {
		return
	}

	lacks, some := r.lacking()
	if !some {
		return
	}

	// Of the peers that have something to offer, the one that has used the least time becomes the source. Nothing
	// verifies a claim in advance, so choosing the best offer instead would let a liar take every turn.
	next := &page{source: -1, askedAt: r.now, confirmable: r.claimed(lacks, r.enough())}
	for _, i := range r.voters {
		// A source cannot save up time while it has nothing to offer.
		p := &r.peers[i]
		p.used = max(p.used, r.turn)
		if r.now < p.restsUntil {
			continue
		}

		// The newest batches come first, because the proof of a batch needs the links of later ones.
		offer := p.offer(lacks, next.confirmable)
		hasUsedLeast := next.source < 0 || p.used < r.peers[next.source].used
		if len(offer) > 0 && hasUsedLeast {
			next.source = i
			next.Range = offer[len(offer)-1]
		}
	}
	if next.source < 0 {
		return
	}

	source := &r.peers[next.source]
	r.page = next
	r.turn = source.used
	next.deadline = r.now + pageTicks<<source.doublings

	// If only results, events or links are missing, the bodies need not travel again.
	next.noBodies = len(lacks[archive.Batch].Intersect(archive.Span(next.First, next.Last))) == 0
	next.ask(post)
}

// offer returns the batches that are worth fetching from a peer.
func (p *peer) offer(lacks, confirmable archive.Holdings) (batches archive.Ranges) {
	for part := range archive.NumParts {
		// A part that needs confirmers is worth fetching only if f+1 voters hold it. Events that the tree covers arrive
		// together with the results, so any others need confirmers. So may anything from a peer that is still
		// reconstructing its links.
		sought := lacks[part]
		if part == archive.Events || p.guessing {
			sought = confirmable[part]
		}
		batches = batches.Union(sought.Intersect(p.holds[part]))
	}

	return batches.Minus(p.tried)
}

// end ends the page in progress. failed holds the batches for which its source should not be asked for a while.
func (r *Refiller) end(failed archive.Ranges) {
	// Every page costs at least one tick, so that the turn passes on even if the source answers at once.
	source := &r.peers[r.page.source]
	source.used += r.now - r.page.askedAt + 1

	// Time alone would not restrain a fast source that sends large, useless pages.
	wasted := max(len(r.page.data)-r.page.kept, 0)
	source.restsUntil = r.now + uint64(wasted/wasteBytes)

	// A success resets the pause only if no failure is outstanding. Otherwise the source's good batches would keep the
	// pause for its bad ones from growing.
	if len(failed) > 0 {
		source.tried = source.tried.Union(failed).Coarse()
		source.failedAt = r.now
	} else if source.tried == nil {
		source.pause = 0
	}

	r.page = nil
}

// RefillStatus describes the gaps in a replica's history, as far as the other voters' claims can be believed.
type RefillStatus struct {
	Missing     archive.Ranges // Missing holds the batches of which f+1 other voters hold more than this replica.
	Scarce      archive.Ranges // Scarce holds the missing batches that some, but no more than f, voters hold.
	Unconfirmed archive.Ranges // Unconfirmed holds the missing batches of which no copy could be verified.
	Lost        archive.Ranges // Lost holds the missing batches that no voter holds. It is empty unless all have answered.
	Received    uint64         // Received is the total size of all answers, in bytes.
}

// Status returns the state of the gaps.
func (r *Refiller) Status() RefillStatus {
	lacks, _ := r.lacking()
	heldByAny := r.claimed(lacks, 1)
	heldByEnough := r.claimed(lacks, r.enough())
	status := RefillStatus{Missing: data(heldByEnough), Received: r.received}

	// A voter that has not answered may hold the only copy.
	allHeard := !slices.ContainsFunc(r.voters, func(i int) bool { return i != r.Self && !r.isHeard(i) })
	if allHeard {
		status.Lost = lacks[archive.Batch].Minus(heldByAny[archive.Batch])
	}

	// Events with fewer than f+1 copies are not even fetched, so they count as neither scarce nor unconfirmed.
	heldByAny[archive.Events] = heldByEnough[archive.Events]
	for _, part := range []archive.Part{archive.Batch, archive.Results, archive.Events} {
		status.Scarce = status.Scarce.Union(heldByAny[part].Minus(heldByEnough[part]))

		// There is hope for a batch as long as one of its holders has a copy that has not been refused.
		hopeless := heldByAny[part]
		for _, i := range r.voters {
			hopeless = hopeless.Minus(r.peers[i].holds[part].Minus(r.peers[i].refused))
		}
		status.Unconfirmed = status.Unconfirmed.Union(hopeless)
	}

	return status
}

// Idle reports whether the refiller is neither fetching a page nor resting before the next one.
func (r *Refiller) Idle() bool { return r.page == nil && (!r.busy || r.now >= r.readyAt) }
