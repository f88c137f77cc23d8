package etcdproxy

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/client/private"
)

const (
	// probeInterval is the time between two checks that the cluster answers.
	probeInterval = time.Second
	// probeTimeouts is how long a check may take, in multiples of view_change_timeout. It allows for a view change.
	probeTimeouts = 3
)

// A quorum tracks whether the cluster answers, which is what etcd's clients mean when they ask whether there is a
// leader. It is safe for concurrent use.
type quorum struct {
	health *health.Server // health is gRPC's standard health service.

	present atomic.Pointer[context.Context] // present ends when the quorum is lost, and is replaced when it is back.
	lose    context.CancelFunc              // lose ends present. Only monitor calls it.
}

func newQuorum() *quorum {
	q := &quorum{health: health.NewServer()}
	q.regain()
	return q
}

func (q *quorum) lost() bool { return (*q.present.Load()).Err() != nil }

func (q *quorum) regain() {
	present, lose := context.WithCancel(context.Background())
	q.present.Store(&present)
	q.lose = lose
}

// monitor reads from the cluster at intervals until ctx ends.
func (q *quorum) monitor(ctx context.Context, s *store) {
	for wait.Sleep(ctx, probeInterval) {
		probe, cancel := context.WithTimeout(ctx, probeTimeouts*s.config.ViewChangeTimeout)
		r, err := s.exchange(probe, statusOp, true, private.Ordinary)
		cancel()
		if ctx.Err() != nil {
			return
		}
		serving := healthv1.HealthCheckResponse_NOT_SERVING
		if err == nil {
			serving = healthv1.HealthCheckResponse_SERVING
			s.probed.Store(r)
		}
		q.health.SetServingStatus("", serving)
		// If the cluster refuses the key, it has still answered. Callers need to see the reason, which "no leader" would
		// hide.
		lost := err != nil && !errors.As(err, new(*pbftclient.RefusedError))
		if lost == q.lost() {
			continue
		}
		if lost {
			q.lose()
			s.log.Warn("the cluster does not answer", "err", err)
		} else {
			q.regain()
			s.log.Info("the cluster answers again")
		}
	}
}
