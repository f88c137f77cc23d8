package consensus

// This file notices that a replica votes but executes nothing, whatever the cause (docs/operations.md#status). The host
// bases its readiness on that. The protocol itself never acts on it.

// stallTimeouts is the number of configured timeouts for which work may wait while nothing is executed. It leaves time
// to replace two primaries in a row.
const stallTimeouts = 5

// A stall is a period in which work waits and no batch is executed. Any executed batch ends it, so no load causes a
// long one.
type stall struct {
	open     bool
	since    uint64 // since is the tick at which the period began.
	executed uint64 // executed is the last batch that had been executed by then.
	grace    uint64 // grace is the most that slow links have justified so far.
	overdue  bool
}

// trackStall begins, extends or ends the stall.
func (r *Replica) trackStall() {
	s := &r.stall
	if !s.open || s.executed != r.lastExec || !r.hasWork() {
		*s = stall{open: r.hasWork(), since: r.tick, executed: r.lastExec}
		return
	}

	// The grace varies with what is under way. Neither it nor the verdict goes back, or readiness would flap.
	s.grace = max(s.grace, r.grace(r.bytesUnderWay()))
	s.overdue = s.overdue || r.tick >= s.since+stallTimeouts*r.c.Timeout+s.grace
}

// hasWork reports whether a voting replica has something to execute. A pending request counts only if it is watched,
// because only then does the replica see to it that the primary either orders it or is replaced. A faulty peer can
// leave any other request here for good.
func (r *Replica) hasWork() bool {
	return r.takesPart() && (r.lastCommitted > r.lastExec || r.pend.watched.Len() > 0)
}

// stalledFor returns Info.StalledFor.
func (r *Replica) stalledFor() uint64 {
	if s := &r.stall; s.overdue && s.executed == r.lastExec && r.hasWork() {
		return r.tick - s.since
	}
	return 0
}

// votesWithoutState returns Info.NeedsState.
func (r *Replica) votesWithoutState() bool { return r.takesPart() && !r.mayReplay() }
