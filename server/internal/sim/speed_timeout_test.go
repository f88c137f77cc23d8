package sim

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// cutOffFourPrimaries cuts each primary off as soon as it takes over, until replica 0 leads again in view 4.
func (w *world) cutOffFourPrimaries(from int64) {
	change := func(replica, sign int) {
		w.net.changeCuts(sign, func(a, b int) bool { return a == replica || b == replica })
	}
	w.at(from, func() { change(0, +1) })

	var view uint64
	w.net.drop = func(sender, _ int, m message.Message) bool {
		if newView, ok := m.(*message.NewView); ok && newView.View > view && view < 4 {
			change(int(view), -1)
			view = newView.View
			if view < 4 {
				change(sender, +1)
			}
		}
		return false
	}
}

// The liar holds requests for only a little longer than the initial timeout allows, and orders too few batches for the
// timeout to shrink with work.
func TestALiarCannotKeepTheTimeoutDoubled(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	const healed = 30 * oneSecond
	w := linked(4, 500, true, LiarPlan{Replica: 0})
	w.clients[0].plan.Pause = oneSecond
	w.at(1, func() { // Without round trips there is no pace check, so only the deadlines bind, as under saturation.
		for _, h := range w.hosts {
			check := h.loop.Filter
			h.loop.Filter = func(in *consensus.Input) bool {
				if m, ok := in.Msg.(*message.Status); ok {
					m.Echo = 0
				}
				return check(in)
			}
		}
	})
	w.cutOffFourPrimaries(3 * oneSecond)
	holdRequests(w, healed, 10*oneSecond)

	h := w.hosts[0]
	w.every(healed, 3*oneSecond, func() {
		h.enqueueMessage(1, &message.Relay{Group: h.liar.rejoinGroup(99, uint64(w.now))})
	})
	w.at(2*healed, func() {
		if view := w.live.highestView(); view != 4 {
			t.Errorf("the view is %d, want the liar to lead in view 4 thanks to the doubled timeout", view)
		}
	})

	wait := w.longestWait(0, 180*oneSecond)
	w.runWithStallsUntil(t, 200*oneSecond)
	if *wait > oneSecond {
		t.Errorf("three minutes after the disturbance began, a request still waited for %s", us(*wait))
	}
}

func TestSlowLinksAndDisksKeepTheTimeoutThatTheyNeed(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for _, tt := range []struct{ delay, sync, pause int64 }{
		{900 * millisecond, millisecond, millisecond},
		{1500 * millisecond, millisecond, millisecond},
		{1500 * millisecond, millisecond, 60 * oneSecond},
		{millisecond, 2500 * millisecond, millisecond},
	} {
		w := oneWriter(tt.delay, tt.sync, func(p *Plan) { p.Clients[0].Pause = tt.pause })
		var view uint64
		var answered int
		w.at(150*oneSecond, func() {
			view = w.live.highestView()
			answered = w.clients[0].answered
		})

		w.runWithStallsUntil(t, 400*oneSecond)
		t.Logf("%+v: settled in view %d", tt, view)
		if w.live.highestView() != view || w.clients[0].answered == answered {
			t.Errorf("%+v: the cluster went from view %d to %d, and from %d answers to %d (%s)",
				tt, view, w.live.highestView(), answered, w.clients[0].answered, w.causes())
		}
	}
}
