package execution

import "slices"

// This file decides how long a transfer waits for a source. If a request times out too early, its answer is sent
// twice, which delays the next answer even more. So the timeout adapts to the observed speed of the source and the
// link, within bounds that keep a faulty source from stalling the transfer.

const (
	// These bound the rate, in bytes per tick, at which an answer is required to arrive; see patience.
	slowBytesPerTick = 512
	fastBytesPerTick = 4 << 10
	// maxSourceDelay is the upper limit for source.delay, in ticks.
	maxSourceDelay = 2 * answerTicks
)

// pace measures the combined throughput of all sources.
type pace struct {
	since    uint64 // the start of the current period, in ticks since the transfer began
	received uint64 // the bytes that the transfer had received by then
	peak     uint64 // the highest rate of any period, in bytes per tick
}

// measurePace ends the current period if it has lasted long enough.
func (t *transfer) measurePace() {
	p := &t.pace
	now := t.e.tick - t.began
	if took := now - p.since; took >= answerTicks/2 {
		*p = pace{since: now, received: t.received, peak: max(p.peak, (t.received-p.received)/took)}
	}
}

// patience returns the timeout of a request, in ticks. Each byte received extends the timeout by the time that the
// byte would take to arrive if the source had half of its fair share of the link.
func (t *transfer) patience(f *fetch) uint64 {
	rate := min(max(t.pace.peak/uint64(2*len(t.sources)), slowBytesPerTick), fastBytesPerTick)
	return (answerTicks+2*t.sources[f.to].delay)<<t.doublings + uint64(f.bytes)/rate
}

// noteRoundTrip records how long a source took to answer a small query.
func (s *source) noteRoundTrip(ticks uint64) { s.delay = max(s.delay, min(ticks, maxSourceDelay)) }

// noteAnswer records that a source has sent w, or part of it.
func (t *transfer) noteAnswer(from int, w want) {
	if t.isAskedOf(w, from) {
		// A source answers in order, so its later requests have merely been queued behind this one. Restart their timers.
		for _, f := range t.fetches[slices.Index(t.fetches, t.waiting[w])+1:] {
			if f.to == from {
				f.at = t.e.tick
			}
		}
	} else if s := &t.sources[from]; s.excused != s.lateAt {
		// The answer came after its request had timed out, so the source is merely slow. Allow it more time.
		s.excused = s.lateAt
		s.delay = min(s.delay+answerTicks/2, maxSourceDelay)
	}
}
