package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// TestMoreThanFLiarsAreDetected runs four replicas with two liars, which is one too many. The plan must
// report that it exceeds f, and the checker must find violations.
func TestMoreThanFLiarsAreDetected(t *testing.T) {
	t.Parallel()
	var found []string
	for seed := range uint64(30) {
		r := Run(seed, Options{Ignore: forgedReads, Edit: func(p *Plan) {
			plain(p)
			p.Liars = []LiarPlan{
				{0, []string{"B02 equivocating primary that votes for both"}},
				{2, []string{"B02 equivocating primary that votes for both"}},
			}
		}})
		if !r.Plan.Exceeds() {
			t.Fatal("the plan does not say that it exceeds f")
		}
		for _, v := range r.Violations {
			found = append(found, v.Invariant)
		}
	}
	for _, want := range []string{"I1", "I8"} {
		if !slices.Contains(found, want) {
			t.Errorf("no run out of 30 violated %s; the violations were %v", want, found)
		}
	}
}

// TestLivenessChecksFindViolations breaks the progress rules L1, L3 and L6, and expects each to be reported.
func TestLivenessChecksFindViolations(t *testing.T) {
	t.Parallel()
	cases := []struct {
		want string
		edit func(p *Plan)
		lie  Behaviour // lie is the behaviour of replicas 2 and 3, or nil.
	}{
		{"L1", func(p *Plan) { p.Faults = []Fault{{Kind: Stop, At: 1_000_000, Nodes: []int{1, 2}}} }, nil},
		{"L3", func(p *Plan) { p.Faults = []Fault{{Kind: Cut, At: 1_000_000, Until: 1 << 60, Nodes: []int{1}}} }, nil},
		{"L6", func(p *Plan) {}, &withoutCheckpoints{}},
	}
	for _, c := range cases {
		t.Run(c.want, func(t *testing.T) {
			t.Parallel()
			p := draw(3)
			plain(p)
			p.MaxTimeout, p.End = 400, 2_000_000
			c.edit(p)
			if c.lie != nil {
				p.Liars = []LiarPlan{{Replica: 2}, {Replica: 3}}
			}
			w := newWorld(p, &Options{Ignore: forgedReads})
			for _, l := range p.Liars {
				w.hosts[l.Replica].liar.behaviours = []Behaviour{c.lie}
			}
			w.run()
			if len(w.check.violations) == 0 || w.check.violations[0].Invariant != c.want {
				t.Errorf("want %s as the first violation, got %v", c.want, w.check.violations)
			}
		})
	}
}

// withoutCheckpoints sends nothing about checkpoints.
type withoutCheckpoints struct{ Honest }

func (withoutCheckpoints) Send(_ *Liar, to int, m message.Message) []Outgoing {
	switch m.(type) {
	case *message.Checkpoint, *message.StableCertificate, *message.ViewChange, *message.NewView:
		return nil
	}
	return []Outgoing{{to, m}}
}

// TestL2FindsEndlessViewChanges has every replica give up its view again and again.
func TestL2FindsEndlessViewChanges(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	p := draw(3)
	plain(p)
	p.End = 1_000_000
	w := newWorld(p, &Options{})
	var drain func()
	drain = func() {
		for _, h := range w.hosts {
			h.enqueueInput(consensus.Input{Kind: consensus.InDrain})
		}
		w.after(60_000, drain)
	}
	w.after(0, drain)
	w.run()
	if len(w.check.violations) != 1 || w.check.violations[0].Invariant != "L2" {
		t.Errorf("the violations are %v, want only L2", w.check.violations)
	}
}

// TestHashesDiffer checks that the hash of a run depends on what happens in it.
func TestHashesDiffer(t *testing.T) {
	t.Parallel()
	seen := map[uint64]uint64{}
	for seed := range longtest.Pick[uint64](2, 8) {
		h := TraceHash(seed, Options{})
		if other, ok := seen[h]; ok {
			t.Errorf("seeds %d and %d have the same hash", seed, other)
		}
		seen[h] = seed
	}
}

// TestTheTraceHasEveryDelivery compares the trace with the report.
func TestTheTraceHasEveryDelivery(t *testing.T) {
	t.Parallel()
	seed := longtest.Pick[uint64](0, 5)
	var lines counter
	r := Run(seed, Options{Trace: &lines})
	if lines.n < r.Deliveries/2 {
		t.Errorf("the trace has %d lines for %d deliveries, want at least half as many", lines.n, r.Deliveries)
	}
	if again := Run(seed, Options{}); again.String() != r.String() {
		t.Error("tracing changed the run")
	}
}

// counter counts lines.
type counter struct{ n int }

func (c *counter) Write(b []byte) (int, error) {
	for _, x := range b {
		if x == '\n' {
			c.n++
		}
	}
	return len(b), nil
}

func TestPlansAreReadable(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		p := draw(seed)
		if p.Exceeds() || len(p.Faults)+len(p.Liars) == 0 && p.Strain == NoStrain && p.Race.Kind == NoRace {
			t.Errorf("%sthe plan above exceeds f, or has no fault", p)
		}
		if s := p.String(); len(s) > 3200 || s != fmt.Sprint(draw(seed)) {
			t.Errorf("seed %d: the plan's description (%d bytes) is too long, or differs between two draws", seed, len(s))
		}
	}
}

// forgedReads lists the violations to ignore in runs with more than f liars. That many liars can forge a read
// immediately, which would end the run before it gets to the violation that the test is looking for.
var forgedReads = []string{"I18"}

// A brokenTrace panics once a run has begun.
type brokenTrace struct{ lines int }

func (b *brokenTrace) Write(line []byte) (int, error) {
	b.lines++
	if b.lines > 2 {
		panic("out of ink")
	}
	return len(line), nil
}

func TestAPanicIsAFailureOfItsSeed(t *testing.T) {
	t.Parallel()
	for when, o := range map[string]Options{
		"while drawing the plan": {Edit: func(*Plan) { panic("out of ink") }},
		"during the run":         {Trace: &brokenTrace{}},
	} {
		report := Run(17, o).String()
		for _, want := range []string{"seed 17: I0 broken", "panics: out of ink", "run_test.go", Replay(17)} {
			if !strings.Contains(report, want) {
				t.Errorf("the report of a panic %s lacks %q:\n%s", when, want, report)
			}
		}
	}
}
