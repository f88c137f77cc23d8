package sim

import "slices"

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

// checkIdleReadiness checks that every correct replica is ready after the cluster has been idle for a while, whatever
// the liars and the clients have left behind (L21).
func (l *liveness) checkIdleReadiness() {
	if h := l.unready(); h != nil {
		l.w.check.fail("L21", "replica %d is unready in an idle cluster%s", h.id, l.w.describe())
		l.w.done = true
	}
}
