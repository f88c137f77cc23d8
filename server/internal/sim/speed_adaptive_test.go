package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// In these tests, a lying primary adapts to the rules by which the backups judge it. They enforce the table about such
// liars in flow-control.md. Run them with -v to see its figures.

// A hoarding says which requests of client 0 a lying primary holds back, and when it releases them.
type hoarding struct {
	count   int  // count is the number of groups that it holds at a time.
	every   int  // every is the number of the client's groups among which it takes one.
	refills bool // refills makes it take another group for each one that it has released.

	// It releases a group as soon as any of these conditions is met. Zero values turn them off.
	interval int64 // interval is the time after which it releases one group, and then the next.
	age      int64 // age is the time for which it holds any group.
	shownFor int64 // shownFor is the time for which it holds a group that the backups have been shown.
	accused  int   // accused is the number of groups that it releases whenever a backup accuses it.

	newestFirst bool // newestFirst reverses the order in which it releases groups.
}

func drawHoarding(r *rand.Rand) hoarding {
	// The limits of the pace check lie between a tenth of a second and a second, and the deadlines beyond that.
	duration := func() int64 { return between(r, 20, pick[int64](r, 300, 1200, 1200, 9000)) * millisecond }
	h := hoarding{
		count:       1 + r.IntN(pick(r, 1, 16, 64, 64, 400)),
		every:       pick(r, 1, 1, 1, 2, 10),
		refills:     r.IntN(2) == 0,
		accused:     pick(r, 0, 0, 1, 1000),
		newestFirst: r.IntN(8) == 0,
	}

	switch r.IntN(6) {
	case 0:
		h.age = duration()
	case 1:
		h.shownFor = duration()
	default:
		h.interval = duration()
	}
	return h
}

// A hoarder is replica 0 while it follows a hoarding. Apart from the groups that it holds, it serves everybody at once.
type hoarder struct {
	hoarding
	w     *world
	held  []hoarded       // held is in the order of the groups' numbers.
	seen  map[uint64]bool // seen holds the first numbers of the groups that it has decided about.
	taken int
}

type hoarded struct {
	number           uint64
	input            consensus.Input
	takenAt, shownAt int64
}

func (plan hoarding) begin(w *world) {
	h := &hoarder{hoarding: plan, w: w, seen: map[uint64]bool{}}
	loop := w.hosts[0].loop
	check := loop.Filter
	holdsFor(0, 0)(w, setting{})
	w.hosts[0].loop.Filter = func(in *consensus.Input) bool { return !h.holds(in) && check(in) }

	w.every(w.now, tick, h.releaseDue)
	if h.interval > 0 {
		w.every(w.now+h.interval, h.interval, func() { h.release(1) })
	}
}

// holds sees each input of the replica, and reports whether it is kept from the core.
func (h *hoarder) holds(in *consensus.Input) bool {
	if p, ok := in.Msg.(*message.Pace); ok && p.Slow {
		h.w.after(1, func() { h.release(h.accused) })
	}

	g, shown := &in.Group, in.Source.Retry
	if m, ok := in.Msg.(*message.Relay); ok {
		g, shown = &m.Group, m.Watch
	}
	victim := h.w.clients[0]
	if string(g.Client) != victim.name || !h.w.hosts[0].liar.leads() {
		return false
	}

	number := g.FirstNumber()
	if !h.seen[number] && victim.find(number) != nil {
		h.seen[number] = true
		hasRoom := len(h.held) < h.count && (h.refills || h.taken < h.count)
		if hasRoom && len(h.seen)%h.every == 0 {
			h.taken++
			h.held = append(h.held, hoarded{number: number, input: *in, takenAt: h.w.now})
			slices.SortFunc(h.held, func(a, b hoarded) int { return int(a.number) - int(b.number) })
		}
	}

	i := slices.IndexFunc(h.held, func(x hoarded) bool { return x.number == number })
	if i >= 0 && shown && h.held[i].shownAt == 0 {
		h.held[i].shownAt = h.w.now
	}
	return i >= 0
}

// release passes up to count groups on to the core.
func (h *hoarder) release(count int) {
	for ; count > 0 && len(h.held) > 0; count-- {
		if h.newestFirst {
			h.releaseAt(len(h.held) - 1)
		} else {
			h.releaseAt(0)
		}
	}
}

// releaseDue releases the groups that have been held for long enough.
func (h *hoarder) releaseDue() {
	isDue := func(x hoarded) bool {
		old := h.age > 0 && h.w.now >= x.takenAt+h.age
		exposed := h.shownFor > 0 && x.shownAt > 0 && h.w.now >= x.shownAt+h.shownFor
		return old || exposed
	}
	for i := slices.IndexFunc(h.held, isDue); i >= 0; i = slices.IndexFunc(h.held, isDue) {
		h.releaseAt(i)
	}
}

func (h *hoarder) releaseAt(i int) {
	in := h.held[i].input
	h.held = slices.Delete(h.held, i, i+1)
	h.w.hosts[0].enqueueInput(in)
}

// A victim is client 0 and its circumstances. There are four replicas at one site.
type victim struct {
	perSecond int64 // perSecond is the rate of a proxy's writes, or 0 for a Go client that makes one at a time.
	sibling   int64 // sibling is the rate of a second proxy with the same name, which the liar serves, or 0.
	flood     bool
}

func (v victim) String() string {
	who := "the Go client"
	if v.perSecond > 0 {
		who = fmt.Sprintf("a proxy with %d writes a second", v.perSecond)
	}
	if v.sibling > 0 {
		who += fmt.Sprint(" beside one with ", v.sibling)
	}
	if v.flood {
		who += " during a flood"
	}
	return who
}

func (v victim) world(seed uint64) *world {
	plan := func(p *Plan) {
		p.Seed = 2*seed + 1 // With even seeds, clients bring no witnesses.
		if v.flood {
			usualFlood(p)
		}
	}

	switch {
	case v.sibling > 0:
		plan = withProxies(plan, proxying(v.perSecond), proxying(v.sibling))
	case v.perSecond > 0:
		plan = withProxies(plan, proxying(v.perSecond))
	}
	return setting{4, nearby, ModeStream}.world(0, func(p *Plan) {
		plan(p)
		p.StateBytes = 0 // Under a limit, the model measures its whole state for each write.
	})
}

// bound returns the longest wait that the manual allows for the victim.
func (v victim) bound() int64 {
	switch {
	case v.perSecond == 0 && !v.flood:
		return 3 * oneSecond
	case v.perSecond == 0:
		return 4 * oneSecond
	case v.perSecond <= 40 && v.sibling == 0 && !v.flood:
		return 4 * oneSecond
	default:
		return deadlineBound
	}
}

// deadlineBound is the longest deadline, plus the time for a retry, a view change and the backlog of a flood.
const deadlineBound = 35 * oneSecond

// wantServedInTime lets a liar hoard the victim's requests until it is replaced, or every bound has passed.
func wantServedInTime(t *testing.T, seed uint64, v victim, h hoarding) {
	t.Helper()
	t.Logf("%s, and a liar with %+v", v, h)
	w := v.world(seed)
	_, longest := waitsUnder(t, w, func() { h.begin(w) }, deadlineBound+5*oneSecond)
	if longest > v.bound() {
		t.Errorf("L12: a write waited for %s, want at most %s", us(longest), us(v.bound()))
	}
}

func TestL12ALiarThatHoldsSeveralCallersOfAQuietProxyIsReplaced(t *testing.T) {
	t.Parallel()
	wantServedInTime(t, 0, victim{perSecond: 40}, hoarding{count: 38, every: 1, interval: 600 * millisecond})
}

// These are the worst tactics that the seeds have found.
func TestL12AnAdaptiveLiarIsBoundAtLeastByTheDeadlines(t *testing.T) {
	longtest.Slow(t)
	never := hoarding{count: 1, every: 1}
	trickle := hoarding{count: 49, every: 10, refills: true, interval: 850 * millisecond}
	for _, c := range []struct {
		v victim
		h hoarding
	}{
		{victim{}, never},
		{victim{flood: true}, never},
		{victim{perSecond: 150}, hoarding{count: 142, every: 1, refills: true, interval: 161 * millisecond, accused: 1}},
		{victim{perSecond: 40, flood: true}, trickle},
		{victim{perSecond: 150, sibling: 150, flood: true}, hoarding{count: 236, every: 1, interval: 191 * millisecond}},
		{victim{perSecond: 40, sibling: 1500}, hoarding{count: 1000, every: 1, refills: true}},
	} {
		t.Run(c.v.String(), func(t *testing.T) { wantServedInTime(t, 0, c.v, c.h) })
	}
}

// TestLyingPrimarySeeds draws a victim, and the tactic of the primary that lies to it.
func TestLyingPrimarySeeds(t *testing.T) {
	longtest.Slow(t)
	eachSeed(t, longtest.Pick[uint64](16, 200), func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		v := victim{perSecond: pick[int64](r, 0, 0, 0, 2, 10, 40, 40, 150), flood: r.IntN(2) == 0}
		if v.perSecond > 0 {
			v.sibling = pick[int64](r, 0, 0, 0, 150)
		}
		wantServedInTime(t, seed, v, drawHoarding(r))
	})
}
