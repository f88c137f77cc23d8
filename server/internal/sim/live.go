package sim

import (
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// liveness checks that the cluster makes progress once the faults have ended, although liars keep lying. It
// does so in phases. First every request must be answered (L1), and every timer must fire (L20). Then
// every replica must catch up and vote (L3 to L5). Finally views must stop changing (L2), both with and without
// requests, and the later requests must be answered too (L1). During all these phases, no window may stay full
// (L6), and in the end all replicas must be ready (L21).
type liveness struct {
	w     *world
	phase phase
	since int64 // since is the time at which the phase began.
	bound int64 // bound is the maximum duration of a phase, in microseconds.

	view      uint64 // view is the highest view at the start of the calm or quiet phase.
	attempts  int
	rested    bool    // rested means that a quiet phase has passed without a view change.
	fullSince []int64 // fullSince holds when each replica's window became full, or zero if it is not full.
	unreadyAt int64   // unreadyAt is when a correct replica was first unready, or zero if none has been.
	inTime    int     // inTime is the number of requests answered before the faults ended.
}

type phase uint8

const (
	loaded     phase = iota // The faults have not ended yet.
	answering               // The check waits for all requests to be answered.
	catchingUp              // The check waits for all replicas to catch up.
	calm                    // The check watches for view changes while clients send a few requests.
	quiet                   // The check watches for view changes while the cluster is idle.
)

var phaseRules = [...]string{"", "L1", "L3", "L1", "L1"}

// fairFactor is the number of timeouts that the core lets a client wait.
const fairFactor = 4

func newLiveness(w *world) *liveness {
	p := w.plan
	// In the worst case, f faulty primaries in a row delay requests for as long as the longest timeout lets them, and
	// clients retry at their longest interval.
	perView := int64(fairFactor+2) * int64(p.MaxTimeout) * tick
	l := &liveness{w: w, bound: int64(p.F()+2)*perView + 32*p.Retry, fullSince: make([]int64, p.slots())}
	if w.lossy {
		l.bound += refillTime
	}
	return l
}

// livenessInterval is the time between two checks.
const livenessInterval = 5 * tick

// calmRequests is the number of requests that each client issues after the faults, to see whether views change.
const calmRequests = 4

// watchedTimeouts is how long a run that checks only safety goes on after its faults, in timeouts. That is ample time
// for a second history to begin.
const watchedTimeouts = 10

func (l *liveness) check() {
	w := l.w
	if w.plan.safetyOnly {
		w.at(w.plan.End+watchedTimeouts*int64(w.plan.Timeout)*tick, func() { w.done = true })
		return
	}

	l.checkWindows()
	l.checkReadiness()
	switch l.phase {
	case loaded:
		if w.now >= w.plan.End {
			for _, c := range w.clients {
				l.inTime += c.answered
			}
			l.enter(answering)
		}
	case answering:
		if l.idle() && !l.awaitsTimers() {
			l.enter(catchingUp)
		}
	case catchingUp:
		if l.caughtUp() && (!w.lossy || l.historiesAreFull()) {
			l.beginCalm()
		}
	case calm:
		if l.idle() && l.caughtUp() {
			l.endCalm()
		}
	case quiet:
		// This is long enough for a replica that is still waiting for something to suspect its primary, even at the
		// longest timeout.
		if w.now-l.since > int64(w.plan.MaxTimeout+2*w.plan.Timeout)*tick {
			l.endQuiet()
		}
	}
	if l.phase != loaded && w.now-l.since > l.bound {
		rule := phaseRules[l.phase]
		if l.phase == answering && l.idle() {
			rule = "L20"
		}
		w.check.fail(rule, "not finished %s after the faults ended%s", us(l.bound), w.describe())
		w.done = true
	}
	if !w.done {
		w.after(livenessInterval, l.check)
	}
}

func (l *liveness) enter(p phase) {
	l.w.trace.line(l.w, "phase %d", p)
	l.phase = p
	l.since = l.w.now
}

// idle reports whether all requests are answered (L1).
func (l *liveness) idle() bool {
	return !slices.ContainsFunc(l.w.clients, func(c *client) bool { return !c.idle() })
}

// caughtUp reports whether all correct replicas have executed the same batches and have the same
// stable checkpoint (L3, L4), and those that lost their votes have rejoined (L5).
func (l *liveness) caughtUp() bool {
	var executed, h uint64
	for i, o := range l.followers() {
		info := o.core.Info()
		if i == 0 {
			executed = info.LastExecuted
			h = info.LowWatermark
		}
		if info.LastExecuted != executed || info.LowWatermark != h || info.Status == message.Starting {
			return false
		}
		if info.Status == message.Learner && !l.w.plan.Exceeds() {
			return false // The replica must rejoin first (L5).
		}
	}
	return executed == uint64(len(l.w.check.history.entries))
}

// followers returns the replicas that must catch up.
func (l *liveness) followers() (list []*host) {
	for _, h := range l.w.hosts {
		if h.liar == nil && !h.down {
			list = append(list, h)
		}
	}
	return list
}

// highestView returns the highest view of a correct replica.
func (l *liveness) highestView() (view uint64) {
	for _, h := range l.followers() {
		if h.status == message.Normal {
			view = max(view, h.core.View())
		}
	}
	return view
}

func (l *liveness) beginCalm() {
	l.enter(calm)
	l.view = l.highestView()
	for _, c := range l.w.clients {
		if c.plan.Mode != ModeFlood {
			c.remaining += calmRequests
			c.plan.Pause = max(min(c.plan.Pause, l.w.plan.Retry/8), 1)
		}
	}
}

// minDeliveries is the minimum number of messages that a run must deliver.
const minDeliveries = 2000

// endCalm ends a calm phase. It repeats the phase if the view changed or the run is still too short.
// Otherwise it starts the quiet phase, or ends the run if that phase has already passed.
func (l *liveness) endCalm() {
	switch {
	case !l.viewsRest("with requests") || (l.rested && l.w.deliveries < minDeliveries):
		l.beginCalm()
	case l.rested:
		l.w.done = true
	default:
		l.enter(quiet)
	}
}

// endQuiet ends a quiet phase, and repeats it if the view changed or is still changing.
func (l *liveness) endQuiet() {
	l.rested = l.viewsRest("without requests") && !l.awaitsView()
	if l.rested {
		l.checkIdleReadiness()
		l.beginCalm()
		return
	}
	l.view = l.highestView()
	l.enter(quiet)
}

// beginsEpochs reports whether a liar keeps starting new epochs, either by asking to rejoin or by repeatedly
// losing its data. In such a run, liars keep becoming primary.
func (p *Plan) beginsEpochs() bool {
	return slices.ContainsFunc(p.Liars, func(l LiarPlan) bool {
		return slices.ContainsFunc(l.Behaviours, func(b string) bool {
			return b == rejoinsForEver || b == replaysVotes || strings.HasPrefix(b, losesData)
		})
	})
}

// viewsRest reports whether the view stayed the same during a phase (L2). It is always true if a liar keeps
// starting new epochs. A change is not a violation at first, because a view change may have been in progress,
// or a liar may have given up its view. The caller repeats the phase, and the check fails after too many
// attempts.
func (l *liveness) viewsRest(when string) bool {
	if l.highestView() == l.view || l.w.plan.beginsEpochs() {
		return true
	}
	l.w.cover.add("phases disturbed " + when)
	l.attempts++
	if l.attempts > 3*l.w.plan.N {
		l.w.check.fail("L2", "views are still changing %s: the highest is %d%s", when, l.highestView(), l.w.describe())
		l.w.done = true
	}
	return false
}

// checkWindows checks that no window stays full after the faults (L6).
func (l *liveness) checkWindows() {
	if l.phase == loaded {
		return
	}
	for _, h := range l.followers() {
		info := h.core.Info()
		switch {
		case info.LastExecuted < info.LowWatermark+l.w.plan.Window:
			l.fullSince[h.id] = 0
		case l.fullSince[h.id] == 0:
			l.fullSince[h.id] = l.w.now
		case l.w.now-l.fullSince[h.id] > l.bound/4:
			l.w.check.fail("L6", "the window of replica %d has been full since %s%s",
				h.id, us(l.fullSince[h.id]), l.w.describe())
			l.w.done = true
			return
		}
	}
}
