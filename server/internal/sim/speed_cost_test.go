package sim

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// withCostlyClient returns a world in which client 0 is light, and client 1 keeps many requests outstanding. The
// primary measures the given time for each of those, and the backups are twice as fast.
func withCostlyClient(each int64, group int, liars ...LiarPlan) *world {
	heavy := steady(ModeStream)
	heavy.Window, heavy.Group = 500, group
	w := withDefaults(4, 10*millisecond, func(p *Plan) {
		p.Limits.Signed, p.Liars, p.Clients = true, liars, []ClientPlan{steady(ModeStream), heavy}
	})
	w.at(1, func() { w.makeCostly(1, each) })
	return w
}

// makeCostly has the primary measure the given time for each request of a client, and the backups half of that.
func (w *world) makeCostly(client int, each int64) {
	for i, h := range w.hosts[:4] {
		h.engine.MeasureCosts(func() int64 { return 0 })
		check := h.loop.Filter
		h.loop.Filter = func(in *consensus.Input) bool {
			for k := 0; in.Kind == consensus.InExecuted && k < len(in.Executed.Costs); k++ {
				if c := &in.Executed.Costs[k]; c.Owner == w.clients[client].name {
					c.Took = each * int64(c.Requests) >> min(i, 1)
				}
			}
			return check(in)
		}
	}
}

// Execution takes no simulated time here, so a client whose turns are short may get more than all of it.
func TestL7ACostlyClientIsHeldBackWithoutAnAccusation(t *testing.T) {
	longtest.Slow(t)
	for _, c := range []struct {
		each  int64
		group int
		rests bool
	}{{300, 8, false}, {9 * millisecond, 1, false}, {15 * millisecond, 32, true}} {
		const end = 40 * oneSecond
		w := withCostlyClient(c.each, c.group)
		if c.group == 32 { // The light client leaves during a rest that is longer than the timeout.
			w.at(end, func() { w.clients[0].remaining = 0 })
		}
		heavy := w.rate(20*oneSecond, end, 1) // By then the first burst, of unknown cost, has been released.
		w.runUntil(t, end+5*oneSecond)
		share, accused := heavy()*float64(c.each)/oneSecond, w.cover["event: primary accused"]
		fair := share >= 0.8
		if c.rests {
			fair = share >= 0.1 && share <= 0.4 // What the client retries at the backups is released early.
		}
		if accused > 0 || !fair {
			t.Errorf("L7 with %+v: %d accusations and %.2f of the time, want none, and 0.8 or with rests 0.1 to 0.4",
				c, accused, share)
		}
	}
}

// The primary ignores one request, and keeps ordering the costly client's others.
func TestACostlyClientIsNoExcuseForIgnoringAnother(t *testing.T) {
	longtest.Slow(t)
	for victim, timeouts := range []int64{4, 13} {
		w := withCostlyClient(9*millisecond, 1, LiarPlan{Replica: 0})
		w.clients[1].plan.Window = 0
		for i := range int64(300) {
			c := w.clients[1]
			w.at(3*oneSecond+i*100*millisecond, func() {
				c.sendGroup(0, c.signed(c.name, c.session, uint64(1+i), 1), consensus.Source{})
			})
		}
		w.at(5*oneSecond, func() {
			c, check := w.clients[victim], w.hosts[0].loop.Filter
			w.hosts[0].loop.Filter = func(in *consensus.Input) bool {
				m, relayed := in.Msg.(*message.Relay)
				return (!relayed || m.Group.FirstNumber() != 900) && check(in)
			}
			c.sendGroup(1, c.signed(c.name, c.session, 900, 1), consensus.Source{Alone: true, Retry: true})
		})
		w.runUntil(t, (6+2*timeouts)*oneSecond)
		if view := w.live.highestView(); view != 1 {
			t.Errorf("L12: the view is %d after client %d was ignored for %d timeouts, want 1", view, victim, timeouts)
		}
	}
}

// Backups admit a burst before its cost is known, so the primary has to order it before their excuse runs out.
func TestACostlyBurstThroughABackupCausesNoAccusation(t *testing.T) {
	longtest.Slow(t)
	w := withCostlyClient(20*millisecond, 1)
	c := w.clients[1]
	c.plan.Window = 0
	w.at(3*oneSecond, func() {
		for i := range uint64(500) {
			c.sendGroup(1, c.signed(c.name, c.session, 1+i, 1), consensus.Source{Alone: true})
		}
	})
	w.runUntil(t, 32*oneSecond)
	if accused := w.cover["event: primary accused"]; accused > 0 {
		t.Errorf("L7: the burst caused %d accusations", accused)
	}
}
