package sim

import (
	"time"

	"github.com/pbft-go/pbft/internal/protocol/replies"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// checkEvery is how often a client times its oldest request, as in the Go client.
const checkEvery = 2 * tick

// witnessing is what a client holds against the primary of one view.
type witnessing struct {
	replies.Grievance
	view  uint64
	since int64 // since is when the client noticed that view.
}

func duration(us int64) time.Duration { return time.Duration(us) * time.Microsecond }

// bringsWitnesses reports whether the client behaves like today's Go client. With even seeds, it is a simpler one,
// which involves the backups only when it retries.
func (c *client) bringsWitnesses() bool {
	return c.plan.Mode == ModeStream && c.w.plan.Seed%2 == 1 && c.w.plan.N > 1
}

// checkPace times the oldest request, and shows the outstanding ones to a backup if the primary is too slow.
func (c *client) checkPace() {
	w := c.w
	w.after(checkEvery, c.checkPace)
	if c.witnessing.view != c.view {
		c.witnessing = witnessing{view: c.view, since: w.now}
	}

	roundTrip := 2 * w.plan.Net.Delay
	check := replies.GrievanceCheck{
		Now:       duration(w.now),
		Interval:  duration(checkEvery),
		Patience:  max(duration(w.plan.Retry), duration(4*roundTrip), time.Second),
		RoundTrip: duration(roundTrip),
	}
	for _, r := range c.outstanding {
		check.Wait = max(check.Wait, duration(w.now-max(r.issuedAt, c.witnessing.since)))
		check.Bytes += len(r.op)
	}
	if !c.witnessing.Update(check) {
		return
	}

	w.cover.add("witnesses brought by clients")
	for i, r := range c.outstanding {
		if i == 0 || r.group.FirstNumber() != c.outstanding[i-1].group.FirstNumber() {
			c.show(r.group)
		}
	}
}

// show sends a copy of a group to the client's witness, if it has one.
func (c *client) show(g request.GroupView) {
	if c.witnessing.Shows(duration(c.w.now)) && c.witnessing.TakeCopy(len(g.Raw)) {
		place := uint64(c.witnessing.Witness(c.w.plan.N))
		c.sendGroup(c.w.primaryOf(c.w.latestEpoch(), c.view+place), g, consensus.Source{Alone: true})
	}
}
