package execution

import "slices"

// How long a transfer waits for a source. An answer that is given up too early comes twice, which
// makes the next one later still. So the time follows what the source and the link have been seen
// to need, within bounds that keep a faulty source from holding the transfer up.

const (
	// An answer must arrive at a rate between these two, in bytes per tick: see patience.
	slowBytesPerTick = 512
	fastBytesPerTick = 4 << 10
	// maxSourceDelay bounds source.delay.
	maxSourceDelay = 2 * answerTicks
)

// pace measures how fast all sources together deliver.
type pace struct {
	since    uint64 // since is when the present period began, in ticks of the transfer.
	received uint64 // received is the transfer's count of bytes at that time.
	peak     uint64 // peak is the highest rate of any period, in bytes per tick.
}

// measurePace ends the present period if it has lasted long enough.
func (t *transfer) measurePace() {
	p, now := &t.pace, t.e.tick-t.began
	if took := now - p.since; took >= answerTicks/2 {
		*p = pace{since: now, received: t.received, peak: max(p.peak, (t.received-p.received)/took)}
	}
}

// patience returns how many ticks the answer to a request may take. Each byte that arrives extends
// that, by as much as it takes at half of the source's share of the link.
func (t *transfer) patience(f *fetch) uint64 {
	rate := min(max(t.pace.peak/uint64(2*len(t.sources)), slowBytesPerTick), fastBytesPerTick)
	return (answerTicks+2*t.sources[f.to].delay)<<t.doublings + uint64(f.bytes)/rate
}

// noteRoundTrip notes how long a source took to answer a small query.
func (s *source) noteRoundTrip(ticks uint64) { s.delay = max(s.delay, min(ticks, maxSourceDelay)) }

// noteAnswer notes that a source has sent w, or a part of it.
func (t *transfer) noteAnswer(from int, w want) {
	if t.isAskedOf(w, from) {
		// The source answers in order, so its later requests have only been waiting for this one.
		for _, f := range t.fetches[slices.Index(t.fetches, t.waiting[w])+1:] {
			if f.to == from {
				f.at = t.e.tick
			}
		}
	} else if s := &t.sources[from]; s.excused != s.lateAt { // it was only slow
		s.excused, s.delay = s.lateAt, min(s.delay+answerTicks/2, maxSourceDelay)
	}
}
