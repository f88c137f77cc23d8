package consensus

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus/flow"
)

// watcher checks the messages that correct replicas send. A replica never casts two different votes for one number
// in one view (I5), never votes below a view that it has asked for (I6), and never makes two proposals for one
// number (I27). All new views for the same view have the same decision (I10).
type watcher struct {
	t        testing.TB
	prepares map[voteKey]crypto.Digest
	commits  map[voteKey]crypto.Digest
	proposed map[voteKey]crypto.Digest
	asked    map[int]uint64
	newViews map[uint64]crypto.Digest
}

type voteKey struct {
	from    int
	view, n uint64
}

func newWatcher(t testing.TB) *watcher {
	return &watcher{
		t: t, prepares: map[voteKey]crypto.Digest{}, commits: map[voteKey]crypto.Digest{},
		proposed: map[voteKey]crypto.Digest{},
		asked:    map[int]uint64{}, newViews: map[uint64]crypto.Digest{},
	}
}

func (w *watcher) sent(from int, m message.Message) {
	switch m := m.(type) {
	case *message.PrePrepare:
		w.once("I27", w.proposed, voteKey{from, m.View, m.Batch.Header.N}, m.Batch.Digest)
	case *message.Prepare:
		w.once("I5", w.prepares, voteKey{from, m.View, m.N}, m.Digest)
	case *message.Commit:
		w.once("I5", w.commits, voteKey{from, m.View, m.N}, m.Digest)
	case *message.ViewChange:
		if int(m.Replica) == from {
			w.asked[from] = max(w.asked[from], m.NewView)
		}
	case *message.NewView:
		if d, ok := w.newViews[m.View]; ok && d != m.DecisionDigest {
			w.t.Fatalf("I10: two new views for view %d have different decisions", m.View)
		}
		w.newViews[m.View] = m.DecisionDigest
	}
}

func (w *watcher) once(rule string, said map[voteKey]crypto.Digest, v voteKey, d crypto.Digest) {
	if v.view < w.asked[v.from] {
		w.t.Fatalf("I6: replica %d voted in view %d for batch %d after asking for view %d",
			v.from, v.view, v.n, w.asked[v.from])
	}
	if old, ok := said[v]; ok && old != d {
		w.t.Fatalf("%s: replica %d sent both %s and %s for batch %d in view %d", rule, v.from, old, d, v.n, v.view)
	}
	said[v] = d
}

// settle delivers messages and lets time pass until f returns true.
func (c *cluster) settle(what string, f func() bool) {
	c.t.Helper()
	for step := 0; !f(); step++ {
		if step > 300_000 {
			c.dump()
			c.t.Fatalf("gave up waiting for %s", what)
		}
		if len(c.queue) > 0 {
			c.deliver(0)
		} else {
			c.ticks(1)
		}
	}
	c.checkAgreement()
}

func (c *cluster) dump() {
	for i, nd := range c.nodes {
		c.t.Logf("replica %d: stopped=%t %s view=%d asked=%d h=%d exec=%d committed=%d pending=%d backoff=%d",
			i, nd.stopped, nd.status, nd.view, nd.views.asked,
			nd.h, nd.lastExec, nd.lastCommitted, nd.pend.requests, nd.views.backoff)
	}
}

// do runs f as if an input had triggered it, and performs the effects.
func (n *node) do(f func(r *Replica)) {
	n.Replica.out = &n.out
	f(n.Replica)
	n.Replica.out = nil
	n.flush()
}

// live reports whether all running replicas have executed at least the given number of requests.
func (c *cluster) live(requests int) bool {
	for _, n := range c.nodes {
		if !n.stopped && len(n.done) < requests {
			return false
		}
	}
	return true
}

func TestSection7_AStoppedPrimaryIsReplaced(t *testing.T) {
	for _, n := range []int{4, 5, 7, 10} {
		c := newCluster(t, n, nil)
		c.watch = newWatcher(t)
		c.request(1, Source{}, "a", 1)
		c.request(0, Source{}, "a", 1)
		c.settle("the first request", func() bool { return c.live(1) })
		for f := range protocol.MaxFaulty(n) { // Stop one primary after another.
			c.nodes[f].stopped = true
			for i := range c.nodes {
				c.request(i, Source{Retry: true}, "a", uint64(2+f))
			}
			c.settle(fmt.Sprint("the request after stopping primary ", f), func() bool { return c.live(2 + f) })
		}
		for _, nd := range c.nodes[protocol.MaxFaulty(n):] {
			if nd.view != uint64(protocol.MaxFaulty(n)) || nd.status != message.Normal {
				t.Fatalf("n %d: a replica is in view %d with status %s, want normal in view f", n, nd.view, nd.status)
			}
		}
	}
}

func TestSection7_2_ADrainingPrimaryHandsOver(t *testing.T) {
	c := newCluster(t, 4, nil)
	c.watch = newWatcher(t)
	c.request(0, Source{}, "a", 1)
	c.nodes[0].step(Input{Kind: InDrain})
	c.nodes[0].flush()
	before := c.tick
	c.settle("view 1", func() bool { return c.nodes[0].view == 1 && c.nodes[3].view == 1 && c.live(1) })
	if c.tick-before > 100 {
		t.Fatalf("the handover took %d ticks, want at most 100", c.tick-before)
	}
	for _, nd := range c.nodes {
		if nd.views.backoff != 0 {
			t.Fatal("handing over lengthened a timeout")
		}
	}
}

func TestSection7_2_OneReplicaCannotForceAViewChange(t *testing.T) {
	c := newCluster(t, 4, nil)
	c.nodes[3].do(func(r *Replica) { r.changeView(1, NoProgress) })
	for i := range uint64(20) {
		c.request(0, Source{}, "a", i)
		c.request(1, Source{}, "a", i)
	}
	c.settle("the requests", func() bool { return c.live(20) })
	if c.nodes[0].view != 0 || c.nodes[3].status != message.Changing {
		t.Fatalf("the view is %d and replica 3 is %s, want view 0 with replica 3 changing",
			c.nodes[0].view, c.nodes[3].status)
	}
}

// TestSection7_RandomViewChanges orders requests while messages are lost, duplicated and reordered. Replicas,
// especially primaries, are cut off for a while, sometimes so many that no quorum remains.
func TestSection7_RandomViewChanges(t *testing.T) {
	seeds := longtest.Pick(12, 40) // 12 seeds combine each size with each depth.
	list := []int{
		781, 1157, // A replica that abandoned its view alone must relay its requests to all.
		1052, // The null batch has no body to fetch.
	}
	for seed := range seeds {
		list = append(list, seed)
	}
	for _, seed := range list {
		n := []int{4, 5, 7, 10}[seed%4]
		t.Run(fmt.Sprintf("seed=%d,n=%d", seed, n), func(t *testing.T) { runViewChanges(t, uint64(seed), n) })
	}
}

func runViewChanges(t *testing.T, seed uint64, n int) {
	rng := rand.New(rand.NewPCG(seed, 7))
	c := newCluster(t, n, func(c *Config) { c.Depth = 1 + int(seed%3) })
	c.watch = newWatcher(t)
	const requests = 60
	loss := []float64{0, 0.05, 0.2}[rng.IntN(3)]
	sent, views := 0, uint64(0)
	cut, until := map[int]bool{}, 0
	for step := 0; ; step++ {
		if step > 400_000 {
			c.dump()
			t.Fatalf("the run did not finish within %d steps, at a loss rate of %.2f", step, loss)
		}
		if step >= until {
			clear(cut)
			until = step + rng.IntN(3000)
			if step < 60_000 && rng.IntN(2) == 0 {
				cut[int(c.nodes[rng.IntN(n)].view)%n] = true // This is usually the primary.
				for range rng.IntN(3) {                      // Cut off others too, perhaps too many.
					cut[rng.IntN(n)] = true
				}
			}
		}
		if sent < requests && rng.IntN(40) == 0 {
			to := rng.IntN(n)
			c.request(to, Source{Alone: true, Retry: true}, fmt.Sprint("c", sent%3), uint64(sent/3))
			sent++
		}
		if len(c.queue) == 0 || rng.IntN(10*n) == 0 {
			c.ticks(1)
		}
		c.deliverOne(rng, func(e envelope) bool { return cut[e.from] || cut[e.to] || rng.Float64() < loss })
		c.checkSome(step)
		if sent == requests && c.live(requests) {
			break
		}
	}
	c.checkAgreement()
	for _, nd := range c.nodes {
		views = max(views, nd.view)
	}
	t.Logf("view %d after %d ticks, loss %.2f", views, c.tick, loss)
}

func TestSection8_8_ALostVoteCostsLittle(t *testing.T) {
	for _, kind := range []string{"pre-prepare", "prepare", "commit"} {
		c := newCluster(t, 4, nil)
		c.request(0, Source{}, "a", 1)
		for i := 0; i < len(c.queue); i++ { // Drop every message of this kind.
			if strings.HasPrefix(Describe(c.queue[i].msg), kind+" ") {
				c.queue = append(c.queue[:i], c.queue[i+1:]...)
				i--
			}
			if i == len(c.queue)-1 && len(c.queue) > 0 && kind != "pre-prepare" {
				c.deliver(0)
				i = -1
			}
		}
		before := c.tick
		c.settle(kind, func() bool { return c.live(1) })
		if late := c.tick - before; late > 2*c.nodes[0].Replica.c.RetryFirst {
			t.Errorf("losing every %s delayed the request by %d ticks, want at most two retry intervals", kind, late)
		}
	}
}

func TestALargeClusterForwardsFewViewChangesAtATimeButAllInTheEnd(t *testing.T) {
	const n, askers = 31, 20
	c := newCluster(t, n, nil)
	for _, nd := range c.nodes[2:][:askers] {
		nd.do(func(r *Replica) { r.suspect(NoProgress) })
		c.nodes[2].do(func(r *Replica) { r.onViewChange(nd.Replica.c.Self, nd.views.own) })
	}
	c.nodes[2].tick += c.nodes[2].timeout() / 2
	forwarded := map[message.ReplicaID]bool{}
	for range askers {
		c.queue, c.nodes[2].peers[n-1].viewResendAt = nil, 0
		c.nodes[2].do(func(r *Replica) { r.resendView(n-1, &message.Status{HighestViewChange: 1}) })
		if len(c.queue) > 1 {
			t.Fatalf("one Status was answered with %d view changes, want at most 1", len(c.queue))
		}
		for _, e := range c.queue {
			forwarded[e.msg.(*message.ViewChange).Replica] = true
		}
	}
	if len(forwarded) != askers-1 {
		t.Errorf("%d different view changes were forwarded, want %d", len(forwarded), askers-1)
	}
}

func TestAViewChangeIsRepeatedOnlyOnEvidenceOfLoss(t *testing.T) {
	const peer, askedAt = 12, 50
	for name, test := range map[string]struct {
		status message.Status
		want   int
	}{
		"the Status crossed it":    {message.Status{Echo: askedAt}, 0},
		"the peer has it":          {message.Status{Echo: askedAt + 2, HighestViewChange: 1}, 0},
		"it was lost":              {message.Status{Echo: askedAt + 2}, 1},
		"another's is overdue too": {message.Status{Echo: 10 * askedAt}, 2},
		"the Status has no echo":   {message.Status{}, 2},
	} {
		c := newCluster(t, 13, nil)
		sender, other := c.nodes[2], c.nodes[3]
		start := sender.tick
		sender.tick += askedAt
		other.do(func(r *Replica) { r.suspect(NoProgress) })
		sender.do(func(r *Replica) { r.suspect(NoProgress) })
		sender.do(func(r *Replica) { r.onViewChange(3, other.views.own) })
		if test.status.Echo != 0 {
			test.status.Echo += start
		}
		c.queue = nil
		sender.do(func(r *Replica) { r.onTick(start+10*askedAt, r.wallUS) })
		sender.do(func(r *Replica) { r.resendView(peer, &test.status) })
		got := 0
		for _, e := range c.queue {
			if _, ok := e.msg.(*message.ViewChange); ok {
				got++
			}
		}
		if got != test.want {
			t.Errorf("%s: %d view changes were sent, want %d", name, got, test.want)
		}
	}
}

func TestAReplicaRepeatsItsOwnViewChangeEvenIfThePeersBudgetIsSpent(t *testing.T) {
	c := newCluster(t, 4, nil)
	c.nodes[2].do(func(r *Replica) { r.suspect(NoProgress) })
	c.queue = nil
	c.nodes[2].do(func(r *Replica) {
		r.budget(3).SpendReserve(2 * r.c.StatusBudget)
		r.budget(3).SpendReserve(r.c.StatusBudget / 16)
		for range 10 {
			r.resendView(3, new(message.Status))
		}
	})
	if len(c.queue) != 1 {
		t.Errorf("ten Status messages were answered with %d view changes, want 1", len(c.queue))
	}
}

func TestACrashedPrimaryIsReplacedWithoutATrialOfTheLinks(t *testing.T) {
	s := newSpread(t, 4, 2)
	s.runLoaded(200)
	s.nodes[0].stopped = true
	for i := range s.nodes {
		s.request(i, Source{Retry: true}, "late", 1)
	}
	s.run(600, false)
	if nd := s.nodes[2]; nd.view != 1 || nd.pace.trials != (flow.Throttle{}) {
		t.Errorf("the view is %d and the trials are %+v, want view 1 and no trial", nd.view, nd.pace.trials)
	}
}

func TestAnEpochPassesOverAFirstPrimaryThatIsDown(t *testing.T) {
	for want, down := range []bool{false, true} {
		s := newSpread(t, 4, 2)
		config := &s.nodes[1].Replica.c
		first := protocol.FirstView(1, 4, 4)
		s.nodes[protocol.Primary(first, 4)].stopped = down
		s.run(int(2*config.SyncInterval+config.Timeout), false)
		s.wantView(0) // The replica that is down is only a backup so far.

		for _, nd := range s.nodes {
			voters := slices.Repeat([]message.Incarnation{{Number: message.FirstIncarnation}}, 4)
			start := &message.EpochStart{Epoch: message.Epoch{Number: 1, Replicas: voters}}
			if err := nd.resetForEpoch(start); err != nil {
				t.Fatal(err)
			}
		}
		s.run(int(config.Timeout/4), false)
		if got := s.nodes[2].view - first; got != uint64(want) {
			t.Errorf("down=%t: the epoch has had %d view changes, want %d", down, got, want)
		}
	}
}

func TestThePeersOfALargeClusterTakeTurnsExchangingCertificates(t *testing.T) {
	const n = 31
	c := newCluster(t, n, nil)
	senders := map[int]bool{}
	for range 3 {
		c.queue = nil
		for i, nd := range c.nodes[1:] {
			before := len(c.queue)
			nd.do(func(r *Replica) { r.exchangeCertificates(0, r.c.Interval) })
			if len(c.queue) > before {
				senders[i] = true
			}
		}
		if len(c.queue) > 13 {
			t.Errorf("%d peers reacted to one Status with a different h, want at most 13", len(c.queue))
		}
	}
	if len(senders) != n-1 {
		t.Errorf("%d peers had a turn, want all %d", len(senders), n-1)
	}
}

func TestAShortTimeoutKeepsALargeClusterPollingOften(t *testing.T) {
	nd := newCluster(t, 31, func(c *Config) { c.Timeout = 4 * c.RetryFirst }).nodes[1]
	if got, want := nd.retryAfter(), nd.Replica.c.RetryFirst; got != want {
		t.Errorf("queries are repeated after %d ticks, want %d", got, want)
	}
}
