package sim

import (
	"cmp"
	"runtime/debug"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
)

// enqueue adds an input for the next iteration of the event loop.
func (h *host) enqueue(it driver.Item) {
	if h.down {
		return
	}
	if !h.inbox.Put(it) {
		it.Decided(consensus.Overloaded)
	}
	h.scheduleIteration()
}

// enqueueInput adds an input that comes from the replica itself.
func (h *host) enqueueInput(in consensus.Input) {
	h.enqueue(driver.Item{From: driver.FromSelf, Input: in})
}

// enqueueMessage adds a message from another replica.
func (h *host) enqueueMessage(from int, m message.Message) {
	in := consensus.Input{Kind: consensus.InMessage, From: message.ReplicaID(from), Msg: m}
	h.enqueue(driver.Item{From: from, Epoch: h.core.Epoch(), Work: driver.Work(m), Input: in})
}

// scheduleIteration schedules the next iteration of the event loop, if input is waiting and no iteration is
// scheduled yet. If the plan has no loop delay, the iteration runs immediately.
func (h *host) scheduleIteration() {
	if h.iterationDue || h.iterating || h.down || h.pauses > 0 || h.inbox.Empty() {
		return
	}
	d := h.w.randomDelay(h.w.plan.LoopDelay * h.slowdown)
	if d == 0 && h.w.plan.LoopDelay == 0 && h.slowdown == 1 {
		h.iterate()
		return
	}
	h.iterationDue = true
	h.later(d, func() {
		h.iterationDue = false
		h.iterate()
	})
}

// iterate runs one iteration of the event loop: it steps all queued inputs, and then performs their effects
// together.
func (h *host) iterate() {
	if h.pauses > 0 {
		return
	}
	defer h.reportPanic()
	h.iterating = true
	items := h.inbox.Take(h.spare)
	h.tickQueued = false
	for i := range items {
		h.loop.Take(&items[i])
	}
	h.loop.WallUS = h.clock()
	h.loop.Perform()
	clear(items)
	h.spare = items
	if h.down {
		return
	}
	h.iterating = false
	h.w.check.afterIteration(h)
	h.scheduleIteration()
}

// reportPanic turns a panic in the core or the engine into a violation, since no input may cause a panic.
func (h *host) reportPanic() {
	if v := recover(); v != nil {
		h.down = true
		h.gone = true
		if h.liar != nil {
			return // A liar gives its own core inputs that cannot occur otherwise.
		}
		h.w.check.fail("I26", "replica %d panics: %v\n%s", h.id, v, stack())
	}
}

// stack returns the stack of the current panic. It omits addresses, so that a seed always yields the same report.
func stack() string {
	var out []string
	for line := range strings.Lines(string(debug.Stack())) {
		if file, found := strings.CutPrefix(line, "\t"); found && !strings.Contains(file, "/runtime/") {
			file, _, _ = strings.Cut(file, " +0x")
			out = append(out, "    "+file[strings.LastIndex(file, "/server/")+1:])
		}
	}
	return strings.Join(out[:min(len(out), 12)], "\n")
}

// checkInput gives each input to the checker before the core steps it.
func (h *host) checkInput(in *consensus.Input) bool {
	switch in.Kind {
	case consensus.InDurable:
		h.w.check.durable(h, in.K)
		h.spendMark()
	case consensus.InMessage:
		h.w.check.received(h, int(in.From), in.Msg)
	}
	return true
}

// afterStep counts and traces what the core did with an input.
func (h *host) afterStep(in *consensus.Input, out *consensus.Effects) {
	h.detector.Stepped(in, out)
	h.coreClock = cmp.Or(in.WallUS, h.coreClock)
	if n := len(out.Records); n > h.recordsSeen {
		h.w.cover.records(h, in, out.Records[h.recordsSeen:])
		h.w.check.noteAccepted(h, out.Records[h.recordsSeen:])
		h.recordsSeen = n
	}
	if in.Kind == consensus.InFlush && h.w.trace.out != nil {
		for _, s := range out.Describe() {
			h.trace("%s", s)
		}
	}
}

// loopEnv implements driver.Env for a host. Power may fail at each effect.
type loopEnv struct{ *host }

// Persist starts making records durable, and reports whether they already are.
func (h loopEnv) Persist(k consensus.PersistID, records []consensus.Record) bool {
	h.recordsSeen = 0
	h.w.check.persisted(h.host, k, records)
	if h.disk != nil {
		k = h.disk.persist(k, records)
	} else if h.w.plan.Disk > 0 {
		h.later(h.w.randomDelay(h.w.plan.Disk*h.slowdown), func() {
			h.enqueueInput(consensus.Input{Kind: consensus.InDurable, K: k})
		})
		return false
	}
	if k > 0 {
		h.w.check.durable(h.host, k)
	}
	return k > 0
}

func (h loopEnv) Install(c *message.Certificate) {
	if h.down {
		return
	}
	fetch := *c
	h.enqueueFunc(func() { h.exec.Install(&fetch) })
	if h.disk != nil {
		h.disk.awaitState(c.N())
	}
}

func (h loopEnv) Execute(x *consensus.Exec) {
	if !h.failpoint() {
		h.enqueueTask(driver.Task{Exec: *x})
	}
}

func (h loopEnv) Resend(s *consensus.Resend) {
	if !h.failpoint() {
		h.enqueueQuery(h.exec.Resend(s))
	}
}

func (h loopEnv) Serve(s *consensus.Serve) {
	if !h.failpoint() {
		serve := *s
		h.enqueueQuery(int(s.To), 0, func() { h.exec.Serve(&serve) })
	}
}

func (h loopEnv) Answered(message.ReplicaID, message.Message) {}

func (loopEnv) View(uint64)              {}
func (loopEnv) Refused(consensus.Reason) {}

func (h loopEnv) PauseRelays(peer message.ReplicaID, ticks uint64) {
	h.relaysFrom[peer] = h.w.now + int64(ticks)*tick
}

// Note counts an event of the core.
func (h loopEnv) Note(e *consensus.Event) {
	switch e.Kind {
	case consensus.EvStatus:
		if h.liar != nil && e.Status == message.Learner && h.status != message.Learner {
			h.w.cover.add("liars that became learners")
		}
		h.status = e.Status
	case consensus.EvViewChange:
		h.w.cover.add("view change: " + e.Cause.String())
	case consensus.EvNewView:
		h.w.cover.add("new view")
		h.w.check.entered(h.host, e.N)
	case consensus.EvRejected:
		h.w.cover.add("rejected: " + e.Reason.String())
	case consensus.EvAccused:
		h.leaveHastily(e.N)
		fallthrough
	default:
		h.w.cover.add("event: " + eventNames[e.Kind])
	}
}

// leaveHastily makes an accuser leave its view at once, by telling it that everybody agrees. Safety must not
// depend on replicas leaving together, and they would otherwise seldom do anything else.
func (h *host) leaveHastily(view uint64) {
	w := h.w
	p := h.w.plan
	if !w.hasty || w.now >= p.End || p.Race.Kind != NoRace || p.Strain != NoStrain {
		return
	}
	w.cover.add("hasty view changes")
	for from := range p.N {
		if from != h.id {
			h.enqueueMessage(from, &message.Pace{View: view, Slow: true})
		}
	}
}

var eventNames = map[consensus.EventKind]string{
	consensus.EvEquivocation: "equivocation", consensus.EvStable: "stable", consensus.EvDiverged: "diverged",
	consensus.EvSplit: "split", consensus.EvStalled: "stalled", consensus.EvComplaint: "complaint",
	consensus.EvClockSkew: "clock skew", consensus.EvBehind: "state fetched", consensus.EvInstalled: "state installed",
	consensus.EvAccused: "primary accused",
}

// Dead reports whether the replica is without power.
func (h *host) Dead() bool { return h.down }

// Send sends a message to one replica, or to all others if to is consensus.Everyone.
func (h *host) Send(to int, m message.Message) {
	checked := false
	for _, o := range h.w.hosts {
		if o.id == h.id || (to != consensus.Everyone && to != o.id) || h.failpoint() {
			continue
		}
		if !checked {
			checked = true
			h.w.check.sent(h, m)
		}
		if h.liar != nil {
			h.liar.send(h, o.id, m)
		} else {
			h.w.net.send(h.id, o, m)
		}
	}
}
