package consensus

import (
	"bytes"
	"container/heap"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file holds the exception to the order of arrival in an owner's queue (flow-control.md section 8.4). If clients
// sign, a small group goes before the later numbers of its client id. The backups rely on that (ext_pace_order.go), so
// it has to hold whatever the client sends, and whether or not the primary had room for the group.

const (
	// maxLead is the number of bytes by which a client's overtaking groups may get ahead of those that wait their turn.
	// Without a limit, an endless supply of lower numbers would keep a group waiting beyond its deadline.
	maxLead = 4 * smallBytes
	// leadPause is the number of ticks after which a client that has reached that limit may overtake once more. It is
	// half of the least time that the backups allow.
	leadPause = leastPaceTimeout / lapShare / 2
)

// order is what a primary needs to know to put one client's small groups first.
type order struct {
	maxQueued uint64 // maxQueued is the highest first number of a group that has been queued.

	// stragglers holds the queued small groups that arrived after a later number.
	stragglers stragglers
	// reminders holds at most one group for each peer. A lower number replaces a higher one.
	reminders []reminder

	lead         int    // lead is the size of the groups that have overtaken, less that of those that have waited since.
	overtookAt   uint64 // overtookAt is the tick at which a group last overtook.
	overtookLast bool   // overtookLast reports whether no group has been proposed in the order of arrival since then.
}

// A reminder is a small group that a peer has relayed, but that the primary has not queued. Either there was no room,
// or the client has used its numbers in another group. The peer cannot know that, and expects it to go first.
type reminder struct {
	group *group // group is not pending, and counts towards no quota.
	known uint64 // known is the batch as of which its rights were checked.
}

// stragglers is a heap of groups, with the lowest first number on top.
type stragglers []*group

func (s *stragglers) Len() int { return len(*s) }

func (s *stragglers) Less(i, j int) bool {
	return (*s)[i].view.FirstNumber() < (*s)[j].view.FirstNumber()
}

func (s *stragglers) Swap(i, j int) {
	all := *s
	all[i], all[j] = all[j], all[i]
	all[i].straggles = i + 1
	all[j].straggles = j + 1
}

func (s *stragglers) Push(x any) {
	g := x.(*group)
	*s = append(*s, g)
	g.straggles = len(*s)
}

func (s *stragglers) Pop() any {
	last := len(*s) - 1
	g := (*s)[last]
	g.straggles = 0
	*s = slices.Delete(*s, last, last+1)
	if last == 0 {
		*s = nil // A client that was once far out of order must not keep the memory.
	}
	return g
}

// isSmall reports whether a group is small enough for the rules about turns.
func isSmall(g *request.GroupView) bool { return len(g.Raw) <= smallBytes }

// noteQueued is called for a group that joins its owner's queue.
func (o *order) noteQueued(g *group) {
	number := g.view.FirstNumber()
	if number < o.maxQueued && isSmall(&g.view) {
		heap.Push(&o.stragglers, g)
	}
	o.maxQueued = max(o.maxQueued, number)
}

// noteDequeued is called for a group that leaves its owner's queue.
func (o *order) noteDequeued(g *group) {
	if g.straggles > 0 {
		heap.Remove(&o.stragglers, g.straggles-1)
	}
}

// keepReminder is called for a relayed group that may not have been queued as it is.
func (r *Replica) keepReminder(from message.ReplicaID, c *client, m *message.Relay) {
	number := m.Group.FirstNumber()
	if !r.c.Limits.Signed || !r.isPrimary() || !isSmall(&m.Group) || !r.beginsUnordered(c, &m.Group) {
		return
	}
	if g := c.pending.get(number); g != nil && isSmall(&g.view) && g.view.FirstNumber() == number {
		return // That group will do as well.
	}

	r.dropStaleReminders(c)
	o := &c.order
	i := slices.IndexFunc(o.reminders, func(x reminder) bool { return x.group.from == int(from) })
	if i < 0 {
		i = len(o.reminders)
		o.reminders = append(o.reminders, reminder{})
	} else if o.reminders[i].group.view.FirstNumber() <= number {
		return
	}

	// The group may be kept for long, and must not hold on to the buffer in which it arrived.
	view := m.Group.Rebase(bytes.Clone(m.Group.Raw))
	g := &group{view: view, client: c, from: int(from), since: r.serviceTime()}
	o.reminders[i] = reminder{group: g, known: m.Known}
}

// dropStaleReminders forgets the reminders whose first request would not be executed.
func (r *Replica) dropStaleReminders(c *client) {
	c.order.reminders = slices.DeleteFunc(c.order.reminders, func(x reminder) bool {
		return !r.beginsUnordered(c, &x.group.view) || r.revoked.After(x.known, &x.group.view)
	})
}

// beginsUnordered reports whether the first number of a group will still be open after this replica's proposals.
func (r *Replica) beginsUnordered(c *client, g *request.GroupView) bool {
	return r.isUnordered(c, g, g.FirstNumber())
}

// nextInOrder returns the group to propose next for an owner. That is the first in its queue, unless the same client
// has a small group with a lower number.
func (r *Replica) nextInOrder(o *owner) *group {
	first := o.queue.Front().Value.(*group)
	c := first.client
	if len(c.order.stragglers)+len(c.order.reminders) == 0 || r.pausesOvertaking(&c.order) {
		return first
	}

	// A group without effect must not use up the lead, because the backups would not see why the others have to wait.
	for len(c.order.stragglers) > 0 && !r.beginsUnordered(c, &c.order.stragglers[0].view) {
		heap.Pop(&c.order.stragglers)
	}
	r.dropStaleReminders(c)

	lowest := first
	consider := func(g *group) {
		if g.view.FirstNumber() < lowest.view.FirstNumber() {
			lowest = g
		}
	}
	if len(c.order.stragglers) > 0 {
		consider(c.order.stragglers[0])
	}
	for _, x := range c.order.reminders {
		consider(x.group)
	}
	return lowest
}

// pausesOvertaking reports whether a client's groups must keep to the order of arrival for now. At least one does so in
// each pause, because the owner's turns may be further apart than a pause is long.
func (r *Replica) pausesOvertaking(o *order) bool {
	return o.lead >= maxLead && (o.overtookLast || r.tick < o.overtookAt+leadPause)
}

// noteSelected is called for a group that is about to be proposed. overtakes says whether nextInOrder has put it first.
func (r *Replica) noteSelected(g *group, overtakes bool) {
	o := &g.client.order
	o.overtookLast = overtakes
	if overtakes {
		// What goes beyond the limit after a pause is no debt, or the client's later stragglers would pay for it.
		o.lead = min(o.lead, maxLead) + len(g.view.Raw)
		o.overtookAt = r.tick
	} else {
		o.lead = max(o.lead-len(g.view.Raw), 0)
	}

	number := g.view.FirstNumber()
	o.reminders = slices.DeleteFunc(o.reminders, func(x reminder) bool { return x.group.view.FirstNumber() == number })
}
