package sim

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file checks that correct replicas do not report a stall without cause, since load balancers would drop them.

// unready returns a correct replica that reports a stall, or nil.
func (l *liveness) unready() *host {
	followers := l.followers()
	i := slices.IndexFunc(followers, func(h *host) bool {
		info := h.core.Info()
		return info.NeedsState || info.StalledFor > 0
	})
	if i < 0 {
		return nil
	}
	return followers[i]
}

// checkReadiness notes when a correct replica first becomes unready. Load alone must never cause that (L22).
func (l *liveness) checkReadiness() {
	if l.unreadyAt != 0 {
		return
	}
	h := l.unready()
	if h == nil {
		return
	}

	w := l.w
	l.unreadyAt = w.now
	w.cover.add("a correct replica is unready")
	if w.plan.Strain == Overload {
		w.check.fail("L22", "load alone has made replica %d unready%s", h.id, w.describe())
	}
}

// awaitsView reports whether a quiet phase should be repeated because an unready replica is waiting for a new view. A
// liar that is the next primary can stop the cluster for one timeout, and the replica is right to say so. The attempts
// are counted, so a replica that stays in this state still breaks L21.
func (l *liveness) awaitsView() bool {
	h := l.unready()
	if h == nil || h.core.Info().Status != message.Changing {
		return false
	}
	l.attempts++
	return l.attempts <= 3*l.w.plan.N
}

// checkIdleReadiness checks that every correct replica is ready after the cluster has been idle for a while, whatever
// the liars and the clients have left behind (L21).
func (l *liveness) checkIdleReadiness() {
	if h := l.unready(); h != nil {
		l.w.check.fail("L21", "replica %d is unready in an idle cluster%s", h.id, l.w.describe())
		l.w.done = true
	}
}
