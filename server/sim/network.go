package sim

import "github.com/pbft-go/pbft/server/message"

// network delivers messages between nodes: the replicas, and after them the clients.
type network struct {
	w           *world
	nodes       int
	cuts        []int    // by sender and receiver: the number of faults that cut the link
	lastArrival []int64  // by sender and receiver: the time of the last arrival
	lossPercent []int64  // by node: of its messages
	lag         []int64  // by node: additional delay of what it sends
	plan        NetPlan  // at present
	up, down    []shaper // by replica
	bulkRuns    []int    // by sender and receiver: see routeProposal

	// drop decides whether to lose a message between replicas, for tests; nil: none.
	drop func(from, to int, m message.Message) bool
}

func newNetwork(w *world) *network {
	n := w.plan.slots() + len(w.plan.Clients)
	return &network{
		w: w, nodes: n, plan: w.plan.Net, bulkRuns: make([]int, n*n), up: newShapers(w, n), down: newShapers(w, n),
		cuts: make([]int, n*n), lastArrival: make([]int64, n*n), lossPercent: make([]int64, n), lag: make([]int64, n),
	}
}

func (t *network) link(from, to int) int { return from*t.nodes + to }

func (t *network) cut(from, to int) bool { return t.cuts[t.link(from, to)] > 0 }

// send sends a message between replicas. Connections end with either process: a message that
// was sent to an earlier boot is lost.
func (t *network) send(from int, to *host, m message.Message) {
	if t.drop != nil && t.drop(from, to.id, m) {
		return
	}
	boot, epoch := to.boot, t.w.hosts[from].core.EpochStart()
	bytes, bulk := sizeOf(m)
	if _, ok := m.(*message.PrePrepare); ok {
		bulk = t.routeProposal(t.link(from, to.id), bulk)
	}
	t.carry(from, to.id, bytes, bulk, func() {
		if !to.down && (boot == 0 || boot == to.boot) {
			t.w.deliver(from, to, epoch, m)
		}
	})
}

// transmit calls f when a message between any two nodes arrives: not at all if it is lost, and
// twice if it is duplicated.
func (t *network) transmit(from, to int, f func()) {
	w, p := t.w, &t.plan
	if t.cut(from, to) || w.chance(p.Loss) || w.chance(float64(t.lossPercent[from]+t.lossPercent[to])/100) {
		w.cover.add("lost messages")
		return
	}
	copies := 1
	if w.chance(p.Duplicate) {
		copies = 2
		w.cover.add("duplicated messages")
	}
	for range copies {
		w.at(t.arrival(from, to), func() {
			if !t.cut(from, to) {
				f()
			}
		})
	}
}

func (t *network) arrival(from, to int) int64 {
	w, p := t.w, &t.plan
	at := w.now + p.Delay + w.randomDelay(p.Jitter) + t.lag[from]
	if w.chance(p.Reorder) {
		return at + w.randomDelay(8*(p.Delay+p.Jitter))
	}
	if last := &t.lastArrival[t.link(from, to)]; p.FIFO {
		at = max(at, *last)
		*last = at
	}
	return at
}

// changeCuts adds a cut to links, or removes one.
func (t *network) changeCuts(change int, links func(from, to int) bool) {
	for from := range t.nodes {
		for to := range t.nodes {
			if from != to && links(from, to) {
				t.cuts[t.link(from, to)] += change
			}
		}
	}
}
