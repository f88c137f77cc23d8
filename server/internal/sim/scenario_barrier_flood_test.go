package sim

import (
	"math"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// The faulty backup sends each replica a different barrier of its own, or repeats one of a correct replica.
func TestAFaultyBackupCannotFillTheLogWithBarriers(t *testing.T) {
	t.Parallel()
	const faulty = 3
	for _, signer := range []int{faulty, 1} {
		w := withDefaults(4, 250, func(p *Plan) {
			p.Limits.Signed, p.Clients, p.Liars = true, []ClientPlan{manual}, []LiarPlan{{Replica: faulty}}
		})
		sign := w.keys.groupSigner(w.keys.replica(signer))
		w.every(oneSecond, 2*millisecond, func() {
			for to := range faulty {
				barrier := request.Rejoin{Replica: signer, Incarnation: math.MaxUint32, Nonce: uint64(w.now) + uint64(to)}
				w.hosts[faulty].liar.Send(to, &message.Relay{Group: must(barrier.Group(sign)), Watch: true})
			}
		})

		var afterBurst uint64
		w.at(4*oneSecond, func() { afterBurst = w.hosts[0].engine.LastExecuted() })
		w.runUntil(t, 6*oneSecond)
		perSecond := (w.hosts[0].engine.LastExecuted() - afterBurst) / 2
		if view := w.live.highestView(); perSecond == 0 || perSecond > 55 || view > 0 {
			t.Errorf("barriers of replica %d caused %d batches a second, and %d view changes", signer, perSecond, view)
		}
	}
}
