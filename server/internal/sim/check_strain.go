package sim

import "github.com/pbft-go/pbft/internal/protocol/message"

// strain checks the progress rules for low-bandwidth links, L10 and L11.
type strain struct {
	w *world

	answered int64 // answered is the total size of the answered operations, in bytes.
	slowest  int64 // slowest is the longest time that the light client has waited, in microseconds.
}

const (
	// leastGoodput is the percentage of the links' capacity that must go to answered requests.
	leastGoodput = 60
	// mostTraffic is how much a replica may receive while catching up, as a percentage of what it missed.
	mostTraffic = 150
)

// start schedules the checks.
func (s *strain) start() {
	w := s.w
	p := s.w.plan
	if p.Strain == NoStrain {
		return
	}
	w.cover.add("strain: " + p.Strain.String())
	stop := p.End
	if p.Strain == Overload {
		w.at(p.End/3, s.measureOverload)
	} else {
		stop -= int64(p.Timeout) * tick // The cluster should be idle when the replica returns.
		w.at(p.End, s.measureCatchUp)
	}
	w.at(stop, func() {
		for _, c := range w.clients {
			c.remaining = 0
			c.plan.OpBytes = 0
		}
	})
}

// noteAnswer counts an operation that was answered.
func (s *strain) noteAnswer(c *client, r *operation) {
	s.answered += int64(len(r.op))
	if c.index == 0 && s.w.now > s.w.plan.End/3 {
		s.slowest = max(s.slowest, s.w.now-r.issuedAt)
	}
}

// measureOverload checks L10: an overloaded cluster keeps its primary, uses most of its bandwidth for
// requests that it answers, and answers a client with one small request within two timeouts.
func (s *strain) measureOverload() {
	w := s.w
	p := s.w.plan
	before := s.answered
	began := w.now
	w.at(p.End, func() {
		limit := p.Net.Rate / int64(p.N-1) * (w.now - began) / 1_000_000
		share := 100 * (s.answered - before) / limit
		for _, r := range w.clients[0].outstanding {
			s.slowest = max(s.slowest, w.now-r.issuedAt)
		}
		w.trace.line(w, "strain: %d %% of the limit, longest wait %s", share, us(s.slowest))
		switch {
		case w.cover["new view"] > 0:
			w.check.fail("L10", "overload caused a view change%s", w.describe())
		case share < leastGoodput:
			w.check.fail("L10", "throughput was %d %% of the links' capacity, want at least %d %%", share, leastGoodput)
		case s.slowest > 2*int64(p.Timeout)*tick:
			w.check.fail("L10", "a client with one small request waited for %s", us(s.slowest))
		default:
			return
		}
		w.done = true
	})
}

// measureCatchUp checks L11: a replica that catches up receives little more data than it missed, and takes at
// most three times as long as its link needs to carry that data, plus two timeouts.
func (s *strain) measureCatchUp() {
	w := s.w
	p := s.w.plan
	late := w.hosts[p.N-1]
	link := &w.net.down[p.N-1]
	before := link.passed
	missed := s.answered
	last := uint64(len(w.check.history.entries))
	// A state transfer begins with digests whose size does not depend on the size of the state.
	limit := missed*mostTraffic/100 + message.MaxNodes*32
	deadline := w.now + 3*missed*1_000_000/p.Net.Rate + 2*int64(p.Timeout)*tick
	var doneAt int64
	var check func()
	check = func() {
		if doneAt == 0 && late.core.Info().LastExecuted >= last {
			doneAt = w.now
		}
		switch got := link.passed - before; {
		case got > limit:
			w.check.fail("L11", "replica %d missed %d bytes, but received %d to catch up", late.id, missed, got)
			w.done = true
		case doneAt == 0 && w.now > deadline:
			w.check.fail("L11", "replica %d missed %d bytes, and has not caught up in %s", late.id, missed, us(w.now-p.End))
			w.done = true
		case doneAt == 0 || (w.now < doneAt+int64(p.Timeout)*tick && link.busy): // Duplicates may still be in transit.
			w.after(livenessInterval, check)
		default:
			w.trace.line(w, "strain: %d %% of %d bytes in %s", 100*got/missed, missed, us(doneAt-p.End))
		}
	}
	check()
}
