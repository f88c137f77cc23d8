package health

// Trouble with timers is only a warning, because the remedy may be a rolling upgrade of the application, each step of
// which waits for a healthy cluster.

func timersFailing(c *Cluster) Problem {
	faults, _ := c.Reached(func(x *Claim) uint64 { return x.GetTimers().GetRecentFaults() })
	if faults == 0 {
		return none
	}
	return warning("timers_failing", "the program's timers are failing (failed calls in the last two minutes: %d); "+
		`"pbft dump --events" shows the reasons under the topic program/fault (see docs/production.md#clocks)`, faults)
}

func timersDue(c *Cluster) Problem {
	dueFor, _ := c.Reached(func(x *Claim) uint64 { return x.GetTimers().GetDueForS() })
	if dueFor == 0 {
		return none
	}
	return warning("timers_always_due", "timers have been due without a break for %v; unless a backlog is expected, "+
		"check that they are set to times in the future, and not to durations (see docs/production.md)", seconds(dueFor))
}

func timersSuspended(c *Cluster) Problem {
	suspended, _ := c.Reached(func(x *Claim) uint64 {
		if x.GetTimers().GetSuspended() {
			return 1
		}
		return 0
	})
	if suspended == 0 {
		return none
	}
	return warning("timers_suspended", "timers and leases are suspended until a quorum of replicas has enough disk "+
		"space; administrators can still vote (see docs/operations.md#disks)")
}
