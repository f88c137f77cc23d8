package replica

import (
	"context"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/setup"
)

// Configuration returns the configuration of the current epoch, and that of the next one if it has been ordered.
func (b served) Configuration(ctx context.Context) (*pbftv1.GetConfigurationResponse, error) {
	return inspectExecutor(ctx, b.exec, func(e *execution.Engine) *pbftv1.GetConfigurationResponse {
		var now *message.Epoch
		if start := b.epoch.Load(); start != nil {
			now = &start.Epoch
		}
		out := &pbftv1.GetConfigurationResponse{ClusterId: b.cluster[:], Present: b.configuration(now)}

		// An epoch counts as the next one until the event loop has entered it.
		if next := e.LatestEpoch(); next != nil && next.Number > out.GetPresent().GetEpoch() {
			out.Next = b.configuration(next)
		}
		return out
	})
}

// configuration describes the configuration of an epoch. e is nil for the epoch that the data began with.
func (r *Replica) configuration(e *message.Epoch) *pbftv1.Configuration {
	cfg := r.cfg
	digest := r.cfg.Digest()
	if e != nil && e.Settings != nil {
		if next, err := config.ParseShared(r.cluster, e.Settings); err == nil { // execution has already validated them
			cfg = next
			digest = r.cluster.ValueDigest(e.Settings)
		}
	}

	out := membership.ConfigurationOf(cfg)
	out.Epoch = r.cfg.Epoch
	out.Digest = digest[:]
	if e != nil {
		out.Epoch = e.Number
		out.BeginsAfter = e.Boundary
	}

	for _, i := range setup.Members(cfg, e) {
		out.Members = append(out.Members, uint32(i))
	}
	return out
}
