package sim

import "testing"

func TestAnOrderedReadNeverWrites(t *testing.T) {
	t.Parallel()
	for _, application := range []string{"kv", "log"} {
		w := withDefaults(4, 2*millisecond, func(p *Plan) {
			p.Application = application
			p.Limits.OrderedReads = true
			p.Liars = []LiarPlan{{Replica: 3}}
			p.Clients = []ClientPlan{steady(ModeStream), steady(ModeUnary)}
			for i := range p.Clients {
				p.Clients[i].Pause = 10 * millisecond
			}
		})

		w.runUntil(t, oneSecond)
		wantCovered(t, w, writesRefused)
		if application == "kv" {
			wantCovered(t, w, readsOrdered)
		}
	}
}
