package sim

import "github.com/pbft-go/pbft/internal/protocol/message"

// network delivers messages between nodes. Nodes are numbered with the replicas first, followed by the
// clients. Slices with an entry for each pair of sender and receiver are indexed by the link method.
type network struct {
	w           *world
	nodes       int
	cuts        []int    // cuts holds the number of faults that currently cut each link.
	lastArrival []int64  // lastArrival holds the latest arrival time scheduled on each link.
	lossPercent []int64  // lossPercent holds the extra loss rate of messages to and from each node.
	lag         []int64  // lag holds the extra delay of the messages that each node sends.
	plan        NetPlan  // plan is the current behaviour of the links, which changes at Plan.End.
	up, down    []shaper // up and down limit each replica's outgoing and incoming bandwidth.
	bulkRuns    []int    // bulkRuns holds the countdown of routeProposal for each link.
	relays      []relays // relays holds each link's backlog of small relays.
	offers      []relays // offers holds its backlog of offers, which do not wait for the other relays.

	// drop, if set by a test, decides whether a message between replicas is lost.
	drop func(from, to int, m message.Message) bool
}

func newNetwork(w *world) *network {
	n := w.plan.slots() + len(w.plan.Clients)
	return &network{
		w: w, nodes: n, plan: w.plan.Net, up: newShapers(w, n), down: newShapers(w, n),
		bulkRuns: make([]int, n*n), relays: make([]relays, n*n), offers: make([]relays, n*n),
		cuts: make([]int, n*n), lastArrival: make([]int64, n*n), lossPercent: make([]int64, n), lag: make([]int64, n),
	}
}

func (t *network) link(from, to int) int { return from*t.nodes + to }

func (t *network) cut(from, to int) bool { return t.cuts[t.link(from, to)] > 0 }

// send sends a message between replicas. A connection does not survive a restart, so the message is lost if
// the receiver restarts before it arrives.
func (t *network) send(from int, to *host, m message.Message) {
	if (t.drop != nil && t.drop(from, to.id, m)) || t.w.liars.ambush.drops(from, to.id, m) {
		return
	}

	boot := to.boot
	epoch := t.w.hosts[from].core.EpochStart()
	deliver := func() {
		if !to.down && (boot == 0 || boot == to.boot) {
			t.w.deliver(from, to, epoch, m)
		}
	}

	bytes, bulk := sizeOf(m)
	if _, ok := m.(*message.PrePrepare); ok {
		bulk = t.routeProposal(t.link(from, to.id), bulk)
	}

	if relay, ok := m.(*message.Relay); ok && !bulk {
		t.carryRelay(from, to.id, relay.Offer, chunk{bytes: bytes, done: deliver})
	} else {
		t.carry(from, to.id, bytes, bulk, deliver)
	}
}

// transmit sends a message between any two nodes, and calls f when it arrives. f is never called if the
// message is lost, and is called twice if it is duplicated.
func (t *network) transmit(from, to int, f func()) {
	w := t.w
	p := &t.plan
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
	w := t.w
	p := &t.plan
	at := w.now + p.Delay + w.randomDelay(p.Jitter) + t.lag[from]
	if w.chance(p.Reorder) {
		return at + w.randomDelay(8*(p.Delay+p.Jitter))
	}
	last := &t.lastArrival[t.link(from, to)]
	if p.FIFO {
		at = max(at, *last)
		*last = at
	}
	return at
}

// changeCuts adds change, which is 1 or -1, to the number of cuts of each selected link.
func (t *network) changeCuts(change int, links func(from, to int) bool) {
	for from := range t.nodes {
		for to := range t.nodes {
			if from != to && links(from, to) {
				t.cuts[t.link(from, to)] += change
			}
		}
	}
}
