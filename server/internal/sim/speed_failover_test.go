package sim

import (
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// linked returns a cluster whose replicas have been told of their links. Its client is busy, or sends only one request.
func linked(n int, delay int64, busy bool, liars ...LiarPlan) *world {
	w := withDefaults(n, delay, func(p *Plan) {
		p.Liars = liars
		p.Clients = []ClientPlan{steady(ModeStream)}
		p.Clients[0].Pause = 50 * millisecond
		if !busy {
			p.Clients[0].Requests = 1
		}
	})
	for _, h := range w.hosts {
		w.at(1, h.reconnect)
	}
	return w
}

// breakLink cuts a link for a while. If reset is set, both ends notice, and need four round trips for a new link.
func (w *world) breakLink(a, b int, length int64, reset bool) {
	tell := func(kind consensus.InputKind) {
		w.hosts[a].enqueueInput(consensus.Input{Kind: kind, From: message.ReplicaID(b)})
		w.hosts[b].enqueueInput(consensus.Input{Kind: kind, From: message.ReplicaID(a)})
	}
	link := func(from, to int) bool { return (from == a && to == b) || (from == b && to == a) }
	if w.net.cut(a, b) {
		return
	}
	w.net.changeCuts(+1, link)
	if reset {
		length += 50*millisecond + 8*w.plan.Net.Delay
		w.after(w.plan.Net.Delay, func() { tell(consensus.InDisconnected) })
		w.after(length+1, func() { tell(consensus.InConnected) })
	}
	w.after(length, func() { w.net.changeCuts(-1, link) })
}

// isolate breaks all of a replica's links.
func (w *world) isolate(i int, length int64, reset bool) {
	for o := range w.plan.N {
		if o != i {
			w.breakLink(i, o, length, reset)
		}
	}
}

func TestAPrimaryThatIsGoneIsReplacedWithoutRequests(t *testing.T) {
	t.Parallel()
	const at = 3200 * millisecond
	for _, tt := range []struct {
		n, dead     int
		delay, most int64
		reset       bool
	}{
		{4, 1, 500, 300 * millisecond, true},
		{4, 1, 25 * millisecond, 700 * millisecond, true},
		{4, 1, 100 * millisecond, 1900 * millisecond, true},
		{7, 2, 500, 500 * millisecond, true},
		{4, 1, 500, 2200 * millisecond, false},
		{7, 2, 500, 2300 * millisecond, false},
	} {
		for _, busy := range []bool{false, true} {
			w, took := linked(tt.n, tt.delay, busy), int64(0)
			for i := range tt.dead {
				w.at(at, func() { w.isolate(i, 100*oneSecond, tt.reset) })
			}
			w.every(at, tick, func() {
				if w.hosts[tt.n-1].core.View() > 0 {
					took, w.done = w.now-at, true
				}
			})
			w.runUntil(t, at+12*oneSecond)
			t.Logf("%+v, busy %t: %s", tt, busy, us(took))
			if took == 0 || took > tt.most {
				t.Errorf("want a new view within %s", us(tt.most))
			}
		}
	}
}

func TestFlakyLinksDoNotDeposeThePrimary(t *testing.T) {
	longtest.Slow(t)
	for _, tt := range []struct {
		name  string
		fault func(*world, *rand.Rand)
	}{
		{"the primary's links are reset", func(w *world, _ *rand.Rand) { w.isolate(0, 0, true) }},
		{"the primary's links stall for 1 s, or for 0.2 s while requests wait", func(w *world, _ *rand.Rand) {
			idle := w.clients[0].remaining == 0
			w.isolate(0, 200*millisecond+delayIf(idle, 800*millisecond), false)
		}},
		{"one link stays down", func(w *world, _ *rand.Rand) { w.breakLink(0, 2, 100*oneSecond, true) }},
		{"a backup is away for 2.5 s", func(w *world, r *rand.Rand) {
			w.isolate(1+r.IntN(3), 2500*millisecond, r.IntN(2) == 0)
		}},
		{"all links are down for 2.5 s", func(w *world, r *rand.Rand) {
			for i, reset := 0, r.IntN(2) == 0; i < 4; i++ {
				w.isolate(i, 2500*millisecond, reset)
			}
		}},
		{"a tenth of all messages is lost", func(w *world, _ *rand.Rand) { w.net.plan.Loss = 0.1 }},
	} {
		for _, delay := range []int64{500, 100 * millisecond} {
			for _, busy := range []bool{false, true} {
				w, r := linked(4, delay, busy), rand.New(rand.NewPCG(1, 2))
				w.every(3*oneSecond, 5130*millisecond, func() { tt.fault(w, r) })
				w.runUntil(t, 60*oneSecond)
				t.Logf("%s, delay %s, busy %t: view %d %s", tt.name, us(delay), busy, w.live.highestView(), w.causes())
				if w.live.highestView() > 0 {
					t.Error("want no view change")
				}
			}
		}
	}
}

func TestABackupThatDropsItsLinksAndAccusesCannotDeposeThePrimary(t *testing.T) {
	t.Parallel()
	for _, busy := range []bool{false, true} {
		w := linked(4, 500, busy, LiarPlan{Replica: 3})
		liar := w.hosts[3].liar
		w.every(oneSecond, 50*millisecond, func() { liar.Broadcast(&message.Pace{Slow: true}) })

		victim := 0
		w.every(oneSecond, oneSecond, func() {
			w.breakLink(3, victim%3, 1500*millisecond, true)
			victim++
		})

		w.runUntil(t, 10*oneSecond)
		if view := w.live.highestView(); view != 0 {
			t.Errorf("busy %t: the cluster moved to view %d (%s)", busy, view, w.causes())
		}
	}
}

func TestRepeatedFailoversOfAnIdleClusterStayQuick(t *testing.T) {
	t.Parallel()
	const interval = 2 * oneSecond
	w := linked(4, 500, false)
	w.clients[0].remaining = 0 // Even a view that never had any work must not double the timeout.
	for view := range 5 {
		at := int64(view+1) * interval
		w.at(at, func() { w.isolate(view%4, oneSecond, true) })
		w.at(at+300*millisecond, func() {
			if got := w.hosts[(view+2)%4].core.View(); got != uint64(view+1) {
				t.Errorf("300 ms after the primary of view %d failed, the view is %d", view, got)
			}
		})
	}
	w.runUntil(t, 6*interval)
}

// A proposal that reached only one backup raises that backup's read floor, until a new view discards it.
func TestReadsResumeAfterThePrimaryDiesWhileProposing(t *testing.T) {
	t.Parallel()
	w := linked(4, 500, false, LiarPlan{Replica: 0})
	w.at(oneSecond, func() {
		batch := message.NewBatch(clusterID, message.Header{N: 2, WallUS: w.hosts[0].clock()}, nil)
		w.hosts[0].liar.Send(1, &message.PrePrepare{Batch: batch})
	})
	w.at(oneSecond+tick, func() {
		if floor := w.hosts[1].readFrom.N; floor != 2 {
			t.Errorf("the backup's floor is %d, so it has not accepted the proposal", floor)
		}
		w.isolate(0, 100*oneSecond, true)
	})

	reads := w.sampleReads(1500*millisecond, 3*oneSecond, 100*millisecond)
	w.runUntil(t, 4*oneSecond)
	if reads.served < reads.asked {
		t.Errorf("only %d of %d reads found a quorum", reads.served, reads.asked)
	}
}
