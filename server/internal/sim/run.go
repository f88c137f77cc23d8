package sim

import (
	"fmt"
	"hash/fnv"
	"io"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// Options configures a run.
type Options struct {
	Trace io.Writer   // Trace, if not nil, receives one line per event.
	Edit  func(*Plan) // Edit, if not nil, changes the plan before the run starts.

	// LoseBodies makes each replica lose a quarter of its history whenever it restarts. The run then lasts until the
	// gaps are filled.
	LoseBodies bool

	// Ignore suppresses violations whose text contains one of these strings, so that other violations can be found.
	Ignore []string
}

// Report is the result of a run.
type Report struct {
	Seed       uint64
	Plan       *Plan
	Violations []Violation
	Deliveries int    // Deliveries is the number of messages delivered between replicas.
	Requests   int    // Requests is the number of correct clients' requests that were answered.
	InTime     int    // InTime is how many of those were answered before Plan.End.
	Faults     int    // Faults is the number of faults and liars in the plan.
	Batches    int    // Batches is the number of batches executed.
	View       uint64 // View is the highest view of a correct replica at the end.
	Ticks      uint64 // Ticks is the duration of the run.
	Coverage   Coverage
}

// Run simulates a seed in the calling goroutine, until the run ends or has violated a few invariants. The
// result depends only on the seed and the options. A panic ends the run, and is reported as a violation.
func Run(seed uint64, o Options) (r *Report) {
	var w *world
	defer func() {
		if cause := recover(); cause != nil {
			r = panicReport(seed, w, cause)
		}
	}()

	p := draw(seed)
	if o.Edit != nil {
		p.Timers = TimersPlan{} // An edit sets up a particular situation, so it gets timers only if it asks for them.
		for i := range p.Liars {
			l := &p.Liars[i]
			l.Behaviours = slices.DeleteFunc(l.Behaviours, func(name string) bool { return name == ignoresTimers })
		}
		o.Edit(p)
	} else {
		drawRace(p) // An edit would break the conditions of a race.
		drawEarlyCommit(p)
		drawFloors(p)
		drawOrderedReads(p)
		drawProxies(p)
		drawRebuilds(p)
	}

	w = newWorld(p, &o)
	return w.runAndReport(seed)
}

// panicReport describes a run that a panic outside the replicas has ended (I0). w is nil if the run had not begun.
func panicReport(seed uint64, w *world, cause any) *Report {
	r := &Report{Seed: seed, Plan: &Plan{Seed: seed}}
	v := Violation{Invariant: "I0", Text: fmt.Sprintf("the simulator panics: %v\n%s", cause, stack())}
	if w != nil {
		r.Plan = w.plan
		r.Violations = w.check.violations
		v.At = w.now
	}

	r.Violations = append(r.Violations, v)
	return r
}

func (w *world) runAndReport(seed uint64) *Report {
	p := w.plan
	w.trace.line(w, "%s", p)
	w.run()
	r := &Report{
		Seed: seed, Plan: p, Violations: w.check.violations, Deliveries: w.deliveries,
		Faults: len(p.Faults) + len(p.Liars), Batches: len(w.check.history.entries), InTime: w.live.inTime,
		Ticks: uint64(w.now / tick), Coverage: w.cover,
	}
	if p.Race.Kind != NoRace {
		r.Faults++
	}
	for _, c := range w.clients {
		r.Requests += c.answered
	}
	w.countDataLoss()
	for i := range w.hosts {
		if w.hosts[i].liar == nil {
			r.View = max(r.View, w.check.replicas[i].currentView)
		}
	}
	w.trace.line(w, "%s", r)
	return r
}

// countDataLoss records in the coverage what became of the replicas that lost part of their data.
func (w *world) countDataLoss() {
	for _, h := range w.hosts {
		switch {
		case h.liar != nil:
		case h.lostPart && h.status == message.Learner:
			w.cover.add("after a loss of data: learner")
		case h.lostPart && !h.gone:
			w.cover.add("after a loss of data: voter")
		}
	}
}

// Replay returns the command that runs a seed again and prints all events.
func Replay(seed uint64) string {
	return fmt.Sprintf("go test ./server/internal/sim -v -run '^TestSeed$' -seed %d -trace", seed)
}

// TraceHash runs a seed and returns the hash of its trace.
func TraceHash(seed uint64, o Options) uint64 {
	h := fnv.New64a()
	o.Trace = h
	Run(seed, o)
	return h.Sum64()
}

// Differs reports whether two runs of a seed have different traces, which I24 forbids.
func Differs(seed uint64, o Options) bool {
	first := TraceHash(seed, o)
	return TraceHash(seed, o) != first
}

// String returns a one-line summary, followed by the plan and the violations if there are any.
func (r *Report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: ", r.Seed)
	for _, v := range r.Violations {
		fmt.Fprintf(&b, "%s broken, ", v.Invariant)
	}
	fmt.Fprintf(&b, "%d deliveries, %d requests, %d faults, %d batches, view %d, %d ticks",
		r.Deliveries, r.Requests, r.Faults, r.Batches, r.View, r.Ticks)
	if len(r.Violations) > 0 {
		fmt.Fprintf(&b, "\n%s", r.Plan)
		for _, v := range r.Violations {
			fmt.Fprintf(&b, "%s\n", v)
		}
		fmt.Fprintf(&b, "replay: %s", Replay(r.Seed))
	}
	return b.String()
}
