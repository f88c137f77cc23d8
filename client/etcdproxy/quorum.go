package etcdproxy

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/etcd/op"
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
	lose    context.CancelFunc              // lose ends present. Only record calls it.
	latest  atomic.Pointer[error]           // latest is the result of problem.
	unready atomic.Pointer[error]           // unready is the result of ordering.
	checked chan struct{}                   // checked is closed once the first check has ended.
}

func newQuorum() *quorum {
	q := &quorum{health: health.NewServer(), checked: make(chan struct{})}
	q.health.SetServingStatus("", healthv1.HealthCheckResponse_NOT_SERVING)
	q.regain()
	return q
}

// problem returns nil if the latest check has succeeded, and otherwise a gRPC status with the reason.
func (q *quorum) problem() error {
	if err := q.latest.Load(); err != nil {
		return *err
	}
	return rpctypes.ErrGRPCNoLeader
}

// ordering returns nil unless the latest check has found too few replicas ready. A cluster that executes nothing may
// still answer reads, so that makes the proxy unready, but does not count as the loss of the leader.
func (q *quorum) ordering() error {
	if err := q.unready.Load(); err != nil {
		return *err
	}
	return nil
}

// awaitCheck holds a call back while a new proxy finds out what the cluster runs, and under which rules.
func (p *proxy) awaitCheck(ctx context.Context) error {
	if p.store.quorum.latest.Load() != nil {
		return nil
	}

	select {
	case <-p.store.quorum.checked:
		return nil
	case <-p.stopping.Done():
		return rpctypes.ErrGRPCStopped
	case <-ctx.Done():
		return endedBy(ctx)
	}
}

// whilePresent returns a context that ends when the quorum is lost, or has ended if it is lost now.
func (q *quorum) whilePresent() context.Context { return *q.present.Load() }

func (q *quorum) lost() bool { return q.whilePresent().Err() != nil }

func (q *quorum) regain() {
	present, lose := context.WithCancel(context.Background())
	q.present.Store(&present)
	q.lose = lose
}

// monitor reads from the cluster at intervals until ctx ends.
func (s *store) monitor(ctx context.Context) {
	for pause := probeInterval; wait.Sleep(ctx, pause); {
		pause = probeInterval
		probe, cancel := context.WithTimeout(ctx, probeTimeouts*s.config.ViewChangeTimeout)
		r, err := s.exchange(probe, statusOp, true)
		if err == nil {
			s.checkOrdering(probe)
		}
		cancel()
		if ctx.Err() != nil {
			return
		}
		s.record(ctx, r, cmp.Or(s.unusable(), err))

		// A load balancer should not have to wait for the next interval once the new key is in use.
		if errors.Is(err, door.ErrChangingKey) {
			pause = probeInterval / 10
		}
	}
}

// checkOrdering asks whether the replicas are ready.
func (s *store) checkOrdering(ctx context.Context) {
	err := private.Of(s.key.Client()).CheckOrdering(ctx)
	s.quorum.unready.Store(&err)
}

// unusable returns an error if the proxy cannot continue with its configuration file.
func (s *store) unusable() error { return private.Of(s.key.Client()).Unusable() }

// isRejection reports whether the cluster has answered, but does not accept the proxy's key or configuration. Callers
// need to see the reason, which "no leader" would hide.
func isRejection(err error) bool {
	return errors.As(err, new(*pbftclient.RefusedError)) || errors.Is(err, pbftclient.ErrOutdatedConfig) ||
		errors.Is(err, door.ErrChangingKey)
}

// record publishes the outcome of a check, and logs any change. It must not be called concurrently.
func (s *store) record(ctx context.Context, r *op.Result, err error) {
	q := s.quorum
	wasLost := q.lost()

	serving := healthv1.HealthCheckResponse_NOT_SERVING
	problem := rpctypes.ErrGRPCNoLeader
	switch {
	case err == nil:
		serving = healthv1.HealthCheckResponse_SERVING
		problem = nil
		s.probed.Store(r)
	case isRejection(err):
		problem = explain(ctx, err)
	}

	lost := err != nil && !isRejection(err)
	if lost {
		q.lose()
	} else if wasLost {
		q.regain()
	}

	if q.ordering() != nil {
		serving = healthv1.HealthCheckResponse_NOT_SERVING
	}
	q.health.SetServingStatus("", serving)
	before := q.latest.Swap(&problem)
	if before == nil {
		close(q.checked)
	}

	wasFailing := before != nil && *before != nil
	wasRejected := wasFailing && !wasLost
	switch {
	case lost && !wasLost:
		s.log.Warn("the cluster does not answer", "err", err)
	case isRejection(err) && !wasRejected:
		s.log.Warn("the cluster does not accept this proxy", "err", err)
	case err == nil && wasFailing:
		s.log.Info("the cluster answers again")
	}
}
