package monitor

import (
	"slices"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	// keptBatches is the number of batches that the trace can hold.
	keptBatches = 512
	// maxAhead is how far beyond the replica's own progress a batch may lie and still be traced. Without this limit, a
	// faulty peer could empty the trace by voting for numbers in the future.
	maxAhead = 64
	// keptArrivals is the size of the table of recent requests.
	keptArrivals = 512
	// tracedGroups is the number of groups at the start of a batch whose arrival is traced.
	tracedGroups = 4

	// A replica that accepts more than busyBatches batches in one tick, which is 1,000 a second, traces only the multiples
	// of busyStride for the next busyTicks ticks. All replicas thus choose the same batches. At that rate each batch is
	// very cheap, and tracing all of them would add about 1 % to their cost.
	busyBatches = 10
	busyStride  = 8
	busyTicks   = 100
)

// batches holds the events of recent batches.
type batches struct {
	slots    [keptBatches]slot // slots holds batch n at index n modulo its length.
	reached  uint64            // reached is the highest number that this replica has accepted or executed.
	arrivals [keptArrivals]arrival

	recent int // recent counts the batches with requests that were accepted in this tick.
	busy   int // busy is the number of ticks for which only some batches are traced.

	latest uint64        // latest is the last executed batch that held a request.
	timed  uint64        // timed counts the executed batches that held a request.
	took   time.Duration // took is the total time from their first event to their execution.
}

// A slot holds the events of one batch. It keeps only the first event of each kind, direction and peer, which bounds
// its size.
type slot struct {
	n, view  uint64
	requests uint32
	done     bool                        // done is set once the batch has been executed.
	seen     [kindExecuted + 1][2]uint64 // seen holds a set of peers for each kind and direction.
	events   []event
}

// An arrival says when a group of requests first reached this replica.
type arrival struct {
	session, number uint64
	at              time.Duration
	from            int16 // from is the replica that relayed the group, or nobody if it came from its client.
}

// arrivalOf returns the group's entry in the table, and reports whether that entry belongs to this group. Groups that
// collide replace each other, so on a busy replica some arrivals are missing from the trace.
func (b *batches) arrivalOf(g *request.GroupView) (a *arrival, found bool) {
	if g.Count == 0 {
		return new(arrival), false
	}
	number := g.FirstNumber()
	a = &b.arrivals[(g.Session+number)%keptArrivals]
	return a, a.at != 0 && a.session == g.Session && a.number == number
}

func (b *batches) arrived(g *request.GroupView, from int, now time.Duration) {
	if a, found := b.arrivalOf(g); !found && g.Count > 0 {
		*a = arrival{session: g.Session, number: g.FirstNumber(), at: now, from: int16(from)}
	}
}

func (b *batches) tick() {
	b.busy = max(b.busy-1, 0)
	if b.recent > busyBatches {
		b.busy = busyTicks
	}
	b.recent = 0
}

// skips reports whether batch n is left out because the replica is busy.
func (b *batches) skips(n uint64) bool { return b.busy > 0 && n%busyStride != 0 }

func (b *batches) reach(n uint64) { b.reached = max(b.reached, n) }

// find returns the slot of batch n, or nil if the trace does not hold it.
func (b *batches) find(n uint64) *slot {
	if s := &b.slots[n%keptBatches]; n != 0 && s.n == n {
		return s
	}
	return nil
}

// claim is like find, but makes room for a batch that is new and not too far ahead.
func (b *batches) claim(n uint64) *slot {
	if s := &b.slots[n%keptBatches]; n > s.n && n <= b.reached+maxAhead {
		*s = slot{n: n, events: s.events[:0]}
	}
	return b.find(n)
}

// add records an event of batch n. A view change repeats the votes for batches that were executed long ago, and those
// are ignored.
func (b *batches) add(n uint64, e event) {
	if s := b.claim(n); s != nil && (e.view == s.view || (e.view > s.view && !s.done)) {
		s.add(e)
	}
}

func (s *slot) add(e event) {
	peers := ^uint64(0)
	direction := 0
	if e.peer != nobody {
		peers = 1 << (e.peer % 64)
	}
	if e.sent {
		direction = 1
	}
	if seen := &s.seen[e.kind][direction]; *seen&peers != peers {
		*seen |= peers
		s.events = append(s.events, e)
	}
}

// accepted notes that the replica has accepted a batch for n in a view. batch is nil if the replica had already
// accepted it.
func (b *batches) accepted(n, view uint64, batch *message.Batch) {
	b.reach(n)
	if batch != nil && batch.Header.Count > 0 {
		b.recent++
	}
	if b.skips(n) {
		return
	}
	s := b.claim(n)
	if s == nil || s.done {
		return
	}
	if view > s.view {
		s.enter(view)
	}
	if batch == nil || s.requests != 0 {
		return
	}
	s.requests = batch.Header.Count
	for i := range min(len(batch.Groups), tracedGroups) {
		if a, found := b.arrivalOf(&batch.Groups[i]); found {
			s.events = append(s.events, event{at: a.at, kind: kindRequest, peer: a.from, view: view, value: a.number})
		}
	}
}

// enter forgets the messages of the views before the given one, so that those of the new view can be recorded.
func (s *slot) enter(view uint64) {
	s.view = view
	if !slices.ContainsFunc(s.events, func(e event) bool { return e.view < view }) {
		return
	}
	old := s.events
	s.events = s.events[:0]
	s.seen = [len(s.seen)][2]uint64{}
	for _, e := range old {
		if e.view >= view {
			s.add(e)
		}
	}
}

func (b *batches) executed(n uint64, at time.Duration) {
	b.reach(n)
	if b.skips(n) {
		return
	}
	s := b.find(n)
	if s == nil || s.done || len(s.events) == 0 {
		return
	}
	first := at
	for i := range s.events {
		// Votes are not used here, because a faulty peer can send one long before the batch exists.
		if e := &s.events[i]; e.kind == kindRequest || (e.kind == kindPrePrepare && e.view == s.view) {
			first = min(first, e.at)
		}
	}
	s.done = true
	s.events = append(s.events, event{at: at, kind: kindExecuted, peer: nobody, view: s.view, value: n})
	if s.requests > 0 {
		b.latest = n
		b.timed++
		b.took = b.took + at - first
	}
}
