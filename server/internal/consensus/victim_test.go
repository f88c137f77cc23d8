package consensus

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// siege is a cluster whose first replicas are faulty. In each view that they lead, they send each victim a
// different valid batch for every number that it would accept. Apart from that, they take part in view changes
// normally and order nothing. The victims' view changes are delivered last, so that new views are formed without
// them where possible.
type siege struct {
	*cluster
	liars   int
	victims []int
	given   map[[2]uint64]bool // given records the pairs of view and victim that have been filled.
	asked   uint64             // asked counts client a's requests, each of which goes to all correct replicas.
}

func besiege(t *testing.T, n, liars int, edit func(*Config), victims ...int) *siege {
	return &siege{cluster: newCluster(t, n, edit), liars: liars, victims: victims, given: map[[2]uint64]bool{}}
}

func (s *siege) lies(i int) bool     { return i < s.liars }
func (s *siege) isVictim(i int) bool { return slices.Contains(s.victims, i) }

// fill has a faulty primary fill victim i's window with proposals, once per view.
func (s *siege) fill(i int) {
	v := s.nodes[i]
	leader, key := protocol.Primary(v.view, len(s.nodes)), [2]uint64{v.view, uint64(i)}
	if !s.lies(leader) || !v.normal() || s.given[key] {
		return
	}
	s.given[key] = true
	for n := max(v.maxS, v.lastCommitted) + 1; v.inWindow(n); n++ {
		b := message.NewBatch(s.id, message.Header{N: n, WallUS: v.wallUS},
			[]request.GroupView{makeGroup(fmt.Sprint("liar ", key), n)})
		v.step(Input{Kind: InMessage, From: message.ReplicaID(leader), Msg: &message.PrePrepare{View: v.view, Batch: b}})
	}
	v.flush()
}

// passes reports whether a message is delivered. Faulty replicas send and receive only what view changes require.
func (s *siege) passes(e envelope) bool {
	if !s.lies(e.from) && !s.lies(e.to) {
		return true
	}
	switch e.msg.(type) {
	case *message.ViewChange, *message.NewView, *message.FetchViewChange, *message.Status, *message.StableCertificate:
		return true
	}
	return false
}

// next delivers one message, or lets a tick pass.
func (s *siege) next() {
	for _, i := range s.victims {
		s.fill(i)
	}
	if len(s.queue) == 0 {
		s.ticks(1)
		return
	}
	first := slices.IndexFunc(s.queue, func(e envelope) bool {
		_, asks := e.msg.(*message.ViewChange)
		return !asks || !s.isVictim(e.from)
	})
	first = max(first, 0)
	if s.passes(s.queue[first]) {
		s.deliver(first)
	} else {
		s.queue = slices.Delete(s.queue, first, first+1)
	}
}

// serve submits one more operation to all correct replicas, and returns the number of ticks until all of them have
// executed it.
func (s *siege) serve(what string) uint64 {
	s.t.Helper()
	s.asked++
	begin := s.tick
	for i := s.liars; i < len(s.nodes); i++ {
		s.request(i, Source{Retry: true}, "a", s.asked)
	}
	done := func() bool {
		return !slices.ContainsFunc(s.nodes[s.liars:], func(nd *node) bool { return nd.done[fmt.Sprint("a#", s.asked)] == 0 })
	}
	for !done() {
		s.next()
		if s.tick > begin+100_000 {
			s.dump()
			s.t.Fatalf("%s was not executed within 1000 seconds", what)
		}
	}
	return s.tick - begin
}

// Two faulty replicas out of seven lead the first two views, and leave some of the others with no room for a fresh
// batch.
func TestSection7_4_VictimsOfLyingPrimariesAcceptOthers(t *testing.T) {
	for last := 1; last <= 6; last++ {
		victims := []int{2, 3, 4, 5, 6}[:last-1]
		t.Run(fmt.Sprint("victims=", victims), func(t *testing.T) {
			s := besiege(t, 7, 2, nil, victims...)
			s.serve("the first request")
			s.serve("the second request")
		})
	}
}

// quiet lets time pass without requests. The faulty replica joins every view change that any replica asks for, so a
// single correct replica is enough to reach f+1.
func (s *siege) quiet(ticks uint64) {
	for end, said := s.tick+ticks, uint64(0); s.tick < end; s.next() {
		for _, nd := range s.nodes[s.liars:] {
			if w := nd.views.asked; w > said {
				said = w
				s.nodes[0].do(func(r *Replica) { r.changeView(w, NoProgress) })
			}
		}
	}
}

// A faulty primary's proposal far ahead in the window must not make its victim abandon every later view of an idle
// cluster. With the faulty replica's help, the victim would drag all the others along.
func TestSection7_2_NobodyAwaitsWhatAnotherViewProposed(t *testing.T) {
	longtest.Slow(t)
	for name, edit := range map[string]func(*Config){
		"small window": nil, "two batches in flight": func(c *Config) { c.Depth = 2 },
	} {
		t.Run(name, func(t *testing.T) {
			s := besiege(t, 4, 1, edit, 2)
			s.quiet(50_000)
			if v := s.nodes[3].view; v > 4 {
				t.Errorf("the view is %d after 500 idle seconds, want at most 4", v)
			}
			if took := s.serve("a request after a quiet time"); took > 10*s.nodes[3].Replica.c.Timeout {
				t.Errorf("the request took %d ticks, want at most ten timeouts", took)
			}
		})
	}
}

// One backup holds two proposals from a primary that has crashed, and the next view orders both requests in a
// single batch.
func TestSection7_2_ACrashLeavesNobodySuspicious(t *testing.T) {
	c := newCluster(t, 4, func(c *Config) { c.Depth = 2 })
	c.request(0, Source{}, "a", 1)
	c.request(0, Source{}, "a", 2)
	c.queue = slices.DeleteFunc(c.queue, func(e envelope) bool {
		_, proposal := e.msg.(*message.PrePrepare)
		return !proposal || e.to != 2
	})
	c.drain()
	c.queue = nil
	c.nodes[0].stopped = true
	for i := 1; i < 4; i++ {
		c.request(i, Source{Retry: true}, "a", 1, 2)
	}
	c.settle("both requests", func() bool { return c.live(2) })
	view := c.nodes[3].view
	for end := c.tick + 20*c.nodes[2].Replica.c.Timeout; c.tick < end; {
		c.drain()
		c.ticks(1)
	}
	for i, nd := range c.nodes[1:] {
		if nd.view != view || !nd.normal() {
			t.Errorf("replica %d is %s in view %d, although nothing was wrong with view %d", i+1, nd.status, nd.view, view)
		}
	}
}

// selected repeatedly makes replica 0 accept a fresh digest at number 1 in one view, and gets that digest selected
// in the next. Replica 3 leads all these views, and the network delivers little else.
func selected(c *cluster, rounds int) {
	victim := c.nodes[0]
	claim := func(w uint64, said ...message.PQ) *message.ViewChange {
		m := &message.ViewChange{Replica: 3, Incarnation: 1, NewView: w, P: said, Q: said}
		m.Signature = testSigner(c.id, 3)(crypto.TagViewChange, m.AppendSigned(nil))
		return m
	}
	enter := func(w uint64, set ...*message.ViewChange) {
		x, err := (&decider{c: &victim.Replica.c, f: 1, q: 3, set: set}).decide()
		if err != nil {
			c.t.Fatal(err)
		}
		nv := &message.NewView{Replica: 3, Incarnation: 1, View: w, DecisionDigest: x.digest(c.id)}
		for _, vc := range set {
			nv.ViewChanges = append(nv.ViewChanges, message.ViewChangeRef{Replica: vc.Replica, Digest: vc.Digest(c.id)})
			if vc.Replica != 0 {
				victim.step(Input{Kind: InMessage, From: 3, Msg: vc})
			}
		}
		victim.step(Input{Kind: InMessage, From: 3, Msg: nv})
		victim.flush()
	}
	ask := func(w uint64) {
		for _, nd := range c.nodes[:3] {
			nd.do(func(r *Replica) { r.changeView(w, NewViewLate) })
		}
	}
	for k := range uint64(rounds) {
		w := 3 + 8*k
		ask(w)
		enter(w, c.nodes[1].views.own, c.nodes[2].views.own, claim(w))
		b := message.NewBatch(c.id, message.Header{N: 1, WallUS: c.wallUS}, []request.GroupView{makeGroup("liar", k)})
		victim.step(Input{Kind: InMessage, From: 3, Msg: &message.PrePrepare{View: w, Batch: b}})
		victim.flush()
		if victim.slot(1).digest != b.Digest {
			break // The victim rejected it, because it already has M fresh digests.
		}
		ask(w + 4)
		enter(w+4, victim.views.own, c.nodes[1].views.own, claim(w+4, message.PQ{N: 1, Digest: b.Digest, View: w}))
	}
	c.queue = nil // The network loses all of these messages.
}

// A digest still counts as fresh after a new view has selected it. If Q outgrew its bound, the replica's view
// changes would be invalid, and the cluster would lose its vote.
func TestSection7_4_QKeepsItsBound(t *testing.T) {
	c := newCluster(t, 4, nil)
	selected(c, 10)
	if err := c.nodes[0].views.own.CheckSets(16, 4*protocol.M+1); err != nil {
		t.Fatal(err)
	}
	c.nodes[3].stopped = true
	for i := range 3 {
		c.request(i, Source{Retry: true}, "a", 1)
	}
	c.settle("a request", func() bool { return c.live(1) })
}

// The primary relays a request that it does not intend to order, without the Watch flag, before the client's own
// replica does.
func TestSection4_1_5_APrimaryThatPassesARequestOnMayNotStarveIt(t *testing.T) {
	c := newCluster(t, 4, nil)
	for _, to := range []int{2, 3} {
		c.post(0, Send{To: to, Msg: &message.Relay{Group: makeGroup("v", 1)}})
	}
	c.drain()
	c.starved(t)
}

// The network loses the request when its replica first asks the others to watch it.
func TestSection4_1_5_AnUrgedRequestIsPassedOnAgain(t *testing.T) {
	c := newCluster(t, 4, nil)
	c.request(1, Source{Alone: true}, "v", 1)
	c.request(1, Source{Alone: true, Retry: true}, "v", 1)
	c.queue = nil
	c.starved(t)
}

// starved runs the cluster until the request that client v sends to replica 1 has been executed. Replica 0, the
// primary, orders everything except that request.
func (c *cluster) starved(t *testing.T) {
	c.request(1, Source{Alone: true}, "v", 1)
	for at := uint64(0); c.nodes[1].done["v#1"] == 0; {
		if c.tick > 50_000 {
			c.dump()
			t.Fatalf("the request was not executed within 500 seconds, although %d batches were", c.nodes[1].lastExec)
		}
		if c.tick > at && c.tick%100 == 0 {
			at = c.tick
			for i := range c.nodes {
				c.request(i, Source{}, "others", at)
			}
			c.request(1, Source{Alone: true, Retry: true}, "v", 1) // The gateway would retry like this.
		}
		c.queue = slices.DeleteFunc(c.queue, func(e envelope) bool {
			m, ok := e.msg.(*message.Relay)
			return ok && e.to == 0 && string(m.Group.Client) == "v"
		})
		if len(c.queue) > 0 {
			c.deliver(0)
		} else {
			c.ticks(1)
		}
	}
}

// A faulty primary sends one replica a new view that names a view change that does not exist, and leads the others
// normally. The excluded replica keeps executing batches, and votes again as soon as its vote is needed.
func TestSection7_6_ANewViewThatCannotBeCompletedKeepsNobodyOutForLong(t *testing.T) {
	c := newCluster(t, 4, nil)
	c.startAll()
	c.nodes[0].do(func(r *Replica) { r.suspect(Draining) })
	lie := func() {
		for i, e := range c.queue {
			if nv, ok := e.msg.(*message.NewView); ok && nv.View == 1 && e.to == 3 {
				m := *nv
				m.ViewChanges = slices.Clone(nv.ViewChanges)
				m.ViewChanges[0].Digest[0]++
				m.Signature = testSigner(c.id, 1)(crypto.TagNewView, m.AppendSigned(nil))
				c.queue[i].msg = &m
			}
		}
	}
	for k := range uint64(3) {
		for i := range c.nodes {
			c.request(i, Source{}, "a", k)
		}
		for begin := c.tick; !c.live(int(k) + 1); {
			lie()
			if len(c.queue) > 0 {
				c.deliver(0)
				continue
			}
			c.ticks(1)
			if c.tick > begin+10_000 {
				c.dump()
				t.Fatal("nothing is ordered while the replica is excluded")
			}
		}
	}
	if nd := c.nodes[3]; nd.view != 0 || c.nodes[2].view != 1 {
		t.Fatalf("replica 3 is in view %d, the others in view %d; want 0 and 1", nd.view, c.nodes[2].view)
	}
	c.nodes[1].stopped = true
	begin := c.tick
	for _, i := range []int{0, 2, 3} {
		c.request(i, Source{Retry: true}, "a", 3)
	}
	c.settle("a request without the liar", func() bool { return c.live(4) })
	if took := c.tick - begin; took > 4*c.nodes[0].Replica.c.Timeout {
		t.Errorf("the request took %d ticks, want at most four timeouts", took)
	}
}

// The primary is correct and busy with other clients, but never received the request that one backup is watching.
func TestSection4_1_5_ALostRelayCostsNoView(t *testing.T) {
	c := newCluster(t, 4, nil)
	c.request(1, Source{Alone: true}, "v", 1)
	c.queue = nil
	for at := uint64(0); c.nodes[1].done["v#1"] == 0; {
		if c.tick > at && c.tick%5 == 0 {
			at = c.tick
			c.request(0, Source{}, "others", at)
		}
		if len(c.queue) > 0 {
			c.deliver(0)
			continue
		}
		c.ticks(1)
		if c.tick > 10_000 {
			c.dump()
			t.Fatal("the request was not executed within 100 seconds")
		}
	}
	if nd := c.nodes[1]; nd.view != 0 || nd.views.asked != 0 {
		t.Errorf("replica 1 is in view %d and has asked for view %d after %d ticks, although the primary was correct",
			nd.view, nd.views.asked, c.tick)
	}
}

// A backup limits its own clients so as to leave room for the groups that other replicas ask it to watch.
func TestSection4_1_4_ThePrimaryHasRoomForWhatABackupWatches(t *testing.T) {
	// A share is 160 requests, and a peer may have 20 watched.
	c := newCluster(t, 4, func(c *Config) { c.MaxPending = 640 })
	b, primary := c.nodes[1], c.nodes[0]
	for x := range uint64(20) {
		b.step(Input{Kind: InMessage, From: 3, Msg: &message.Relay{Group: makeGroup("liar", x), Watch: true}})
	}
	for x := range uint64(200) {
		b.step(Input{Kind: InRequest, Source: Source{Alone: true}, Group: makeGroup(fmt.Sprint("c", x), 1)})
	}
	for _, s := range b.out.Sends {
		if m, ok := s.Msg.(*message.Relay); ok {
			primary.step(Input{Kind: InMessage, From: 1, Msg: m})
		}
	}
	if held, watched := primary.peers[1].requests, b.pend.watched.Len(); held != watched || held < 100 {
		t.Errorf("the backup watches %d requests, but the primary accepted %d of them", watched, held)
	}
}
