package sim

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// round is the time in which every replica leads once. The tests measure one round, since the next ones repeat it.
const round = 80 * oneSecond

// rotating returns the share of its rate that a client keeps, and its longest wait. The client sends its requests
// straight to the primary.
func rotating(t *testing.T, n int, delay int64, x tactic) (w *world, share float64, wait *int64) {
	t.Helper()
	w = withDefaults(n, delay, func(p *Plan) {
		p.term = uint64(round / int64(n) / tick)
		p.Liars, p.Clients = []LiarPlan{{Replica: 0}}, []ClientPlan{steady(ModeStream)}
	})
	const from = 4 * oneSecond
	w.at(from, func() { x.begin(w, 0) })
	before, after, wait := w.rate(oneSecond, from), w.rate(from, from+round), w.longestWait(0, 3*from)
	w.runUntil(t, from+round)
	t.Logf("share %.2f, longest wait %s %s", after()/asClassic(before()), us(*wait), w.causes())
	return w, after() / asClassic(before()), wait
}

func TestL12WithTermsAFaultyPrimarySpoilsOnlyItsTurn(t *testing.T) {
	longtest.Slow(t)
	clinging := tactic{"holds requests and stays on", func(w *world, _ *Liar) Behaviour {
		holdRequests(w, w.now, 900*millisecond)
		return &scripted{send: func(_ *Liar, _ int, m message.Message) message.Message {
			if _, leaves := m.(*message.ViewChange); leaves {
				return nil
			}
			return m
		}}
	}}
	for _, x := range []tactic{holding(900 * millisecond), clinging} {
		for n, delay := range map[int]int64{4: 2 * millisecond, 7: 25 * millisecond} {
			t.Run(fmt.Sprint(x.name, " n=", n), func(t *testing.T) {
				if _, share, _ := rotating(t, n, delay, x); share < 0.6 {
					t.Errorf("L12: the primary held the throughput to %.2f", share)
				}
			})
		}
	}
}

func TestL12TermsCostLittleAndSkipADeadReplica(t *testing.T) {
	longtest.Slow(t)
	dead := delaying("is dead", func(*Liar, int, message.Message) int64 { return -1 })
	w, share, wait := rotating(t, 4, 25*millisecond, dead)
	if view := w.live.highestView(); view != 5 || share < 0.9 || *wait >= 2*oneSecond {
		t.Errorf("L12: view %d, share %.2f, longest wait %s; want 5, 0.9 and less than a timeout", view, share, us(*wait))
	}
}
