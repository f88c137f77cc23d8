package sim

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

func TestAFaultyPrimaryCannotAdvanceTheTime(t *testing.T) {
	t.Parallel()
	for _, ahead := range []int64{oneSecond, 4 * oneSecond, 50 * oneSecond} {
		w := withDefaults(4, 25*millisecond, func(p *Plan) {
			p.MaxDrift, p.Clocks[0].OffsetUS = 60*oneSecond, ahead
			p.Liars, p.Clients = []LiarPlan{{Replica: 0}}, []ClientPlan{steady(ModeStream)}
		})
		stamps, votes := map[uint64]int64{}, 0
		w.at(1, func() {
			for _, h := range w.hosts[:2] {
				check := h.loop.Filter
				h.loop.Filter = func(in *consensus.Input) bool {
					switch m := in.Msg.(type) {
					case *message.Status: // The primary ignores the others' clocks.
						blind := *m
						blind.WallUS, in.Msg = 0, &blind
					case *message.PrePrepare:
						if m.View == 0 {
							stamps[m.Batch.Header.N] = m.Batch.Header.WallUS
						}
					case *message.Commit:
						votes++
						if lead := stamps[m.N] - w.hosts[1].clock(); m.View == 0 && lead > 250*millisecond {
							t.Errorf("batch %d was prepared %s before its time", m.N, us(lead))
						}
					}
					return check(in)
				}
			}
		})
		w.runUntil(t, 6*oneSecond)
		if votes == 0 || stamps[1] < epochUS+ahead {
			t.Errorf("the test saw %d votes and no proposal that was %s ahead", votes, us(ahead))
		}
	}
}

func TestL9ClocksWithinMaxDriftCostNoViewAndLittleTime(t *testing.T) {
	t.Parallel()
	for _, seconds := range [][]int64{{4, 0, 0, 0}, {0, -4, 0, 0}, {2, 1, -1, -2}, {-4, 0, 0, 0}} {
		t.Run(fmt.Sprint(seconds), func(t *testing.T) {
			w := withDefaults(4, 25*millisecond, func(p *Plan) {
				for i, s := range seconds {
					p.Clocks[i].OffsetUS = s * oneSecond
				}
				p.Clients = []ClientPlan{steady(ModeStream)}
				p.Fresh = true // Like real replicas, they hear from a quorum before the first proposal.
			})
			w.at(5*oneSecond, func() { w.plan.Clocks[0].OffsetUS += 900 * millisecond }) // The clock is stepped.
			wait := w.longestWait(0, 2*oneSecond)
			w.runUntil(t, 10*oneSecond)
			if accused := w.cover["event: primary accused"]; accused > 0 || *wait > 200*millisecond {
				t.Errorf("L9: there were %d accusations, and a request waited for %s", accused, us(*wait))
			}
		})
	}
}
