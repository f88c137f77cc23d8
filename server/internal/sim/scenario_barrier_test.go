package sim

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// misled returns an idle world with f liars, whose primary keeps the read floors of f backups out of reach.
func misled(n int, delay int64) *world {
	w := withDefaults(n, delay, func(p *Plan) {
		p.Limits.Signed, p.Clients = true, []ClientPlan{manual}
		p.Liars = []LiarPlan{{Replica: 0, Behaviours: []string{raisesFloors}}}
		for i := 1; i < p.F(); i++ {
			p.Liars = append(p.Liars, LiarPlan{Replica: n - i})
		}
	})
	for _, h := range w.hosts {
		w.at(1, h.reconnect)
	}
	return w
}

func TestReadsGoOnBesideAPrimaryThatRaisesFloors(t *testing.T) {
	t.Parallel()
	for _, n := range []int{4, 7} {
		for _, delay := range []int64{250, 50 * millisecond} {
			t.Run(fmt.Sprint(n, " replicas at ", us(delay)), func(t *testing.T) {
				const seconds = 4
				w := misled(n, delay)
				reads := w.sampleReads(oneSecond, (1+seconds)*oneSecond, 3*millisecond)
				var afterReads uint64
				w.at((2+seconds)*oneSecond, func() { afterReads = w.hosts[1].engine.LastExecuted() })
				w.runUntil(t, (3+seconds)*oneSecond)

				mean := reads.waited / max(reads.served, 1)
				if reads.served < reads.asked || mean > 100*millisecond+8*delay {
					t.Errorf("%d of %d reads found a quorum, after %s on average", reads.served, reads.asked, us(mean))
				}

				// A retransmitted barrier may be ordered again.
				barriers, batches := w.cover[barriersSent], w.hosts[1].engine.LastExecuted()
				if most := (10*seconds + 1) * w.plan.F(); barriers == 0 || barriers > most || batches > uint64(2*most) {
					t.Errorf("%d reads caused %d barriers and %d batches", reads.asked, barriers, batches)
				}
				if batches != afterReads || w.latestEpoch() != 0 {
					t.Errorf("%d batches followed the last read, and the epoch is %d", batches-afterReads, w.latestEpoch())
				}
			})
		}
	}
}

func TestAPrimaryThatIgnoresBarriersIsReplaced(t *testing.T) {
	t.Parallel()
	for _, n := range []int{4, 7} {
		w := misled(n, 250)
		w.net.drop = func(_, to int, m message.Message) bool {
			_, relay := m.(*message.Relay)
			return relay && to == 0
		}

		w.sampleReads(oneSecond, oneSecond+1, oneSecond)
		reads := w.sampleReads(5*oneSecond, 6*oneSecond, 100*millisecond)
		w.runUntil(t, 7*oneSecond)
		if view := w.live.highestView(); view != 1 || reads.served < reads.asked {
			t.Errorf("n=%d: %d of %d reads found a quorum, in view %d", n, reads.served, reads.asked, view)
		}
	}
}

func TestAHealthyClusterOrdersNoBarriers(t *testing.T) {
	t.Parallel()
	for _, delay := range []int64{250, 150 * millisecond} {
		for _, sync := range []int64{10 * millisecond, 100 * millisecond} {
			w := oneWriter(delay, sync, func(p *Plan) { p.Clients = append(p.Clients, steady(ModeUnary)) })
			reads := w.sampleReads(2*oneSecond, 4*oneSecond, 7*millisecond)
			w.runUntil(t, 5*oneSecond)
			if w.cover[barriersSent] > 0 || reads.served < reads.asked {
				t.Errorf("at %s and with syncs of %s, there were %d barriers, and %d of %d reads found a quorum",
					us(delay), us(sync), w.cover[barriersSent], reads.served, reads.asked)
			}
		}
	}
}

// Replica 0 and a liar answer writes long before the other two replicas can commit them, so those two keep sending
// barriers. Together with the liar, they would form a quorum for an old value if a barrier served a later read.
func TestABarrierServesOnlyTheReadsThatPrecedeIt(t *testing.T) {
	t.Parallel()
	const lag = 300 * millisecond
	w := withDefaults(4, 2*millisecond, func(p *Plan) {
		p.Application, p.Liars, p.Clients = "kv", []LiarPlan{{Replica: 3}}, []ClientPlan{steady(ModeStream)}
		p.Clients[0].Pause = 20 * millisecond
		p.classic = 0b1111
	})
	w.net.drop = func(from, to int, m message.Message) bool {
		switch m.(type) {
		case *message.Commit, *message.Committed:
			if to == 1 || to == 2 {
				w.after(lag, func() { w.hosts[to].enqueueMessage(from, m) })
				return true
			}
		}
		return false
	}

	w.runUntil(t, 4*oneSecond)
	wantCovered(t, w, barriersSent, "reads without ordering")
}

func TestLiarsThatRaiseFloors(t *testing.T) {
	longtest.Slow(t)
	lie := lieTest{raisesFloors, []string{"lie: B80 distant proposal", barriersSent, readsBelowFloor}}
	runLies(t, []lieTest{lie}, *liarSeedsFlag, func(p *Plan, n int, name string) {
		planLiars(p, n, 0, name)
		p.Members = MembersPlan{}
	})
}
