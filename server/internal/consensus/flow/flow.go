// Package flow provides the estimators and limiters with which a replica adapts to its links (flow-control.md).
// They know nothing of views or votes; package consensus feeds them and decides what their results mean.
//
// The package is deterministic, and its types are not safe for concurrent use.
// Times are in ticks unless they are described as fine steps.
package flow

// Fine is the number of fine steps in a tick. Means are kept in this smaller unit for precision.
const Fine = 64

// WholeTicks converts fine steps to ticks, rounding up.
func WholeTicks(steps uint64) uint64 { return (steps + Fine - 1) / Fine }

// An Estimate is a moving mean and mean deviation of durations, in fine steps, with the weights of TCP (RFC 6298).
type Estimate struct {
	Known           bool
	Mean, Deviation uint64
}

// Add adds a duration in ticks.
func (e *Estimate) Add(ticks uint64) {
	sample := ticks * Fine
	if !e.Known {
		*e = Estimate{Known: true, Mean: sample}
		return
	}

	distance := max(sample, e.Mean) - min(sample, e.Mean)
	e.Deviation = (3*e.Deviation + distance) / 4
	e.Mean = (7*e.Mean + sample) / 8
}

// A Peak is a maximum that fades: it halves with each half-life.
type Peak struct{ value, at uint64 }

// Add adds a sample.
func (p *Peak) Add(now, halfLife, sample uint64) {
	if sample >= p.Value(now, halfLife) {
		*p = Peak{value: sample, at: now}
	}
}

// Value returns what is left of the maximum.
func (p *Peak) Value(now, halfLife uint64) uint64 { return p.value >> ((now - p.at) / halfLife) }

// A Meter measures a rate. It counts only the ticks in which there was work, so it reflects the capacity rather than
// the load. It keeps its value while nothing completes.
type Meter struct {
	bytes, ticks uint64 // The recent rate is bytes divided by ticks.
	waited       uint64 // waited is the number of busy ticks since the last completion.
}

// Wait counts ticks in which there was work.
func (m *Meter) Wait(ticks uint64) { m.waited += ticks }

// Add counts completed bytes, and scales the totals down so that they span at most memory ticks.
func (m *Meter) Add(bytes int, memory uint64) {
	m.bytes += uint64(bytes)
	m.ticks += m.waited
	m.waited = 0

	// Scaling both totals leaves the rate as it is, but lets new samples outweigh old ones.
	if m.ticks > memory {
		m.bytes = m.bytes * memory / m.ticks
		m.ticks = memory
	}
}

// Rate returns the bytes per tick.
func (m *Meter) Rate() int { return int(m.bytes / max(m.ticks, 1)) }

// A Throttle spaces out the repetitions of an action.
type Throttle struct{ next uint64 }

// Allow reports whether the action may happen now. If so, it blocks the action for the given interval.
func (t *Throttle) Allow(now, interval uint64) bool {
	if now < t.next {
		return false
	}
	t.next = now + interval
	return true
}
