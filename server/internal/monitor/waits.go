package monitor

import (
	"sync"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// This file notices when requests keep waiting although the primary stays in office
// (docs/internals/flow-control.md#long-waits). It only informs the operators, and has no effect on the protocol. It has
// no clock.

const (
	// A spell of long waits ends after a gap of this length, and is reported once it has lasted as long. It therefore
	// takes at least three waits. The gap is longer than the usual deadline for a request.
	spellTime = 20 * time.Second

	// A wait is long if it reaches leastWait, half of the timeout, and roundTrips round trips to a quorum.
	leastWait  = time.Second
	roundTrips = 5

	// These are the time constants of the moving means of the load.
	burstTime = time.Second
	meanTime  = 10 * time.Second

	// A burst is about a third of a second of work. That is less than the work for which a correct primary makes an
	// owner of expensive requests wait for a second.
	burstLevel = 0.3
)

// A WaitSample is what a replica sees at one tick.
type WaitSample struct {
	Epoch, View uint64
	Current     bool // Current reports whether the replica votes, and has caught up with the others.

	Timeout   time.Duration // Timeout is view_change_timeout.
	RoundTrip time.Duration // RoundTrip is the round trip to a quorum.
	Allowance time.Duration // Allowance is the wait that links and disks explain. It is 0 on the primary.

	Wait time.Duration // Wait is the age of the oldest request that the replica is timing.
	Busy bool          // Busy reports whether useful work explains why requests are waiting.
}

// A WaitWatch is one replica's record of the waits under the current primary. It is safe for concurrent use, and its
// zero value is ready.
type WaitWatch struct {
	mu       sync.Mutex
	now      time.Time // now is the time of the latest sample.
	sample   WaitSample
	executed int // executed counts the requests since that sample.
	load     load

	confirmed spell  // confirmed holds the waits that the replica has timed, or that two clients have reported.
	claimed   spell  // claimed holds the waits that claimant has reported.
	claimant  string // claimant changes only when its spell is over, so that another client cannot interrupt that.
	latest    report
}

// A report is a client's word that it has waited.
type report struct {
	name string
	at   time.Time
	took time.Duration
}

// load describes the work that the cluster has lately done.
type load struct {
	burst, mean float64   // These are moving means of the share of the time for which it was busy.
	burstAt     time.Time // burstAt is when it last had a burst of work.
	rate        float64   // rate is a moving mean of the requests per second.
	executedAt  time.Time // executedAt is when it last executed a request.
}

// reportedRate returns the requests per second, which is 0 exactly if nothing has been executed lately. A moving mean
// alone would linger after the cluster has stopped, and would round a few expensive requests down to nothing.
func (l *load) reportedRate(now time.Time) float64 {
	if now.Sub(l.executedAt) >= meanTime {
		return 0
	}
	return max(l.rate, 1)
}

// A spell is a series of long waits. Its cause and rate are those of the latest wait, because the calm after an
// overload would otherwise be held against the primary.
type spell struct {
	first, last time.Time
	longest     time.Duration
	cause       pbftv1.WaitCause
	rate        float64
}

func (s *spell) isOver(now time.Time) bool { return now.Sub(s.last) >= spellTime }

func (s *spell) isLasting(now time.Time) bool {
	return !s.isOver(now) && s.last.Sub(s.first) >= spellTime
}

// Tick takes a sample into account.
func (w *WaitWatch) Tick(now time.Time, s WaitSample) {
	w.mu.Lock()
	defer w.mu.Unlock()

	// A primary does not answer for its predecessor's waits.
	if s.Epoch != w.sample.Epoch || s.View != w.sample.View {
		w.confirmed = spell{}
		w.claimed = spell{}
		w.latest = report{}
	}

	w.load.update(now, now.Sub(w.now), s.Busy, w.executed)
	w.now = now
	w.sample = s
	w.executed = 0

	if w.isLong(s.Wait) {
		w.extend(&w.confirmed, now, s.Wait)
	}
}

func (l *load) update(now time.Time, elapsed time.Duration, busy bool, executed int) {
	var level float64
	if busy {
		level = 1
	}

	weight := min(elapsed.Seconds()/meanTime.Seconds(), 1)
	l.mean += (level - l.mean) * weight
	l.rate += float64(executed)/meanTime.Seconds() - l.rate*weight
	if executed > 0 {
		l.executedAt = now
	}

	l.burst += (level - l.burst) * min(elapsed.Seconds()/burstTime.Seconds(), 1)
	if l.burst > burstLevel {
		l.burstAt = now
	}
}

// Executed counts requests that have been executed for the first time.
func (w *WaitWatch) Executed(requests int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.executed += requests
}

// Report takes a client's word that one of its requests has waited. name must be the same for all ids of one key.
func (w *WaitWatch) Report(name string, took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.isLong(took) {
		return
	}

	// Two clients confirm the shorter of their waits, at the earlier of their times. A liar can thus neither inflate
	// nor prolong what a correct client has reported.
	if other := w.latest; name != other.name && w.now.Sub(other.at) < spellTime {
		w.extend(&w.confirmed, other.at, min(took, other.took))
	}
	w.latest = report{name: name, at: w.now, took: took}

	if w.claimed.isOver(w.now) {
		w.claimant = name
	}
	if name == w.claimant {
		w.extend(&w.claimed, w.now, took)
	}
}

// isLong reports whether a wait counts. None does while the replica lags, because it is then reading old reports.
func (w *WaitWatch) isLong(wait time.Duration) bool {
	return w.sample.Current && wait >= max(leastWait, w.sample.Timeout/2, roundTrips*w.sample.RoundTrip)
}

// extend adds a wait to a spell, or begins a new spell with it.
func (w *WaitWatch) extend(s *spell, at time.Time, wait time.Duration) {
	if s.isOver(at) {
		*s = spell{first: at}
	}
	if at.After(s.last) {
		s.last = at
	}

	s.longest = max(s.longest, wait)
	s.cause = w.causeOf(s.longest)
	s.rate = w.load.reportedRate(w.now)
}

// causeOf explains a wait. It blames the primary only if nothing else that this replica can see would explain it.
func (w *WaitWatch) causeOf(wait time.Duration) pbftv1.WaitCause {
	allowance := w.sample.Allowance
	switch {
	case allowance == 0: // Only a backup keeps account of the useful work.
		return pbftv1.WaitCause_WAIT_CAUSE_UNSPECIFIED
	case w.load.mean > 0.5 && w.load.reportedRate(w.now) > 0:
		return pbftv1.WaitCause_WAIT_CAUSE_OVERLOADED
	case w.now.Sub(w.load.burstAt) < spellTime, wait < 2*allowance:
		return pbftv1.WaitCause_WAIT_CAUSE_UNSPECIFIED
	}
	return pbftv1.WaitCause_WAIT_CAUSE_SLOW_PRIMARY
}

// Status describes the waits, or returns nil unless they have lasted.
func (w *WaitWatch) Status() *pbftv1.LongWaits {
	w.mu.Lock()
	defer w.mu.Unlock()

	switch {
	case w.confirmed.isLasting(w.now):
		return w.confirmed.describe("")
	case w.claimed.isLasting(w.now):
		return w.claimed.describe(w.claimant)
	}
	return nil
}

func (s *spell) describe(onlyClient string) *pbftv1.LongWaits {
	return &pbftv1.LongWaits{
		LongestMs:    uint64(s.longest.Milliseconds()),
		ForS:         uint64(s.last.Sub(s.first).Seconds()),
		OnlyClient:   onlyClient,
		Cause:        s.cause,
		RequestsPerS: uint64(s.rate + 0.5),
	}
}
