package health

import "time"

// A Pace says how far a replica must have come to count as having caught up. One status cannot show that, because a
// peer's report may be many checkpoints old under load. So it is enough to have reached the batch that the cluster had
// reached a little earlier. A replica that fetches a state, or replays old batches, stays further behind than that.
type Pace struct {
	// Allowance is the time by which a report may trail the cluster.
	Allowance time.Duration

	marks []mark // marks holds the newest mark that is older than Allowance, if there is one, and all later ones.
}

// A mark is the cluster's progress at some time.
type mark struct {
	at       time.Time
	executed uint64
}

// Goal notes the progress that replica r has just reported, and returns the batch that every voter should have reached.
func (p *Pace) Goal(now time.Time, c *Cluster, r *Replica) uint64 {
	// A replica that has only just started knows too little, and its mark would let a laggard pass later on.
	if c.Claim(r.Index) == nil || unreadyToRestart(c, r) != none {
		p.marks = nil
		return 0
	}

	p.marks = append(p.marks, mark{at: now, executed: c.reachedAround(r)})
	for len(p.marks) > 1 && now.Sub(p.marks[1].at) >= p.Allowance {
		p.marks = p.marks[1:]
	}
	return p.marks[0].executed
}

// reachedAround returns the last batch that replica r, or by its account f+1 of its peers, have executed. Faulty peers
// cannot raise that number, and so cannot make a correct one seem to lag.
func (c *Cluster) reachedAround(r *Replica) uint64 {
	byPeers, _ := c.Voters.Reached(func(i int) (uint64, bool) { return c.about(r.Claim, i).GetLastExecuted(), true })
	return max(byPeers, r.Claim.GetLastExecuted())
}
