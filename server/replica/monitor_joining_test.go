package replica_test

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// The bound of f faulty replicas applies to the voters only, so a replica that has yet to join may lie as well.
func TestAReplicaThatHasYetToJoinCannotDistortTheMetrics(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const liar, joiner, claimed = 3, 4, 1000
		l := newEpochLab(t, shortEpochs)
		l.pass(func(to int, in *consensus.Input) bool {
			s, isStatus := in.Msg.(*message.Status)
			if isStatus && to == 0 && in.From >= liar {
				s.Status = message.Normal
				s.LastExecuted = claimed
			}

			_, isRelay := in.Msg.(*message.Relay)
			return !isRelay || in.From != joiner // Its request for a vote is lost.
		})
		l.start(0, 1, 2, 3)
		l.add()
		l.await("replica 0 has heard both lies", func() bool {
			peers := l.info(0).Peers
			return len(peers) > joiner && peers[liar].LastExecuted == claimed && peers[joiner].LastExecuted == claimed
		})

		// The change has replaced all links, and those of the liars may be the first to come back.
		l.await("replica 0 is in touch with the correct voters again", func() bool {
			peers := l.info(0).Peers
			return l.replicas[0].Connected() == 4 && peers[1].Status == message.Normal && peers[2].Status == message.Normal
		})

		registry := prometheus.NewRegistry()
		registry.MustRegister(l.replicas[0].Collector(time.Minute))
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}

		got := map[string]float64{}
		for _, f := range families {
			got[f.GetName()] = f.GetMetric()[0].GetGauge().GetValue()
		}
		for name, want := range map[string]float64{"pbft_lag_batches": 0, "pbft_connected_voters": 4} {
			if value, ok := got[name]; !ok || value != want {
				t.Errorf("%s is %v, want %v", name, value, want)
			}
		}
	})
}
