package sim

import "testing"

// One correct clock is almost max_drift behind the others. The faulty primary backdates the first writes as far as that
// replica allows, and then stamps its batches ahead of the others' clocks.
func TestNoKeyExpiresWithinItsHoldersSafeTime(t *testing.T) {
	t.Parallel()
	const slack = 30_000 // This leaves time for the messages.
	p := draw(1)
	plain(p)
	p.MaxDrift, p.Timeout, p.End = 1_000_000, 50, 3_000_000
	p.Clients[0] = ClientPlan{Mode: ModeStream, Window: 1, Group: 1, Requests: 100, Pause: 20_000}
	timeout := int64(p.Timeout) * tick

	p.Liars = []LiarPlan{{Replica: 0}}
	p.Clocks = make([]ClockPlan, p.N)
	p.Clocks[3].OffsetUS = slack - p.MaxDrift
	p.Faults = []Fault{
		{Kind: ClockJump, Nodes: []int{0}, Until: 1_000_000, Amount: 2*slack - 2*p.MaxDrift - timeout},
		{Kind: ClockJump, Nodes: []int{0}, At: 1_000_000, Until: p.End, Amount: p.MaxDrift + 250_000},
	}

	w := newWorld(p, &Options{})
	w.run()
	if len(w.check.violations) > 0 {
		t.Fatal(w.check.violations)
	}
	if got, want := w.check.expiries.earliest, 2*p.MaxDrift+timeout; got < want {
		t.Errorf("the primary has made keys expire only %s too soon, want at least %s", us(got), us(want))
	}
}
