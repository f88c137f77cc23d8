package replica

import (
	"context"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/monitor"
)

// Trace returns the requested parts of the replica's record of recent messages.
func (b served) Trace(ctx context.Context, in *pbftv1.GetTraceRequest) (*pbftv1.GetTraceResponse, error) {
	return askLoop(ctx, b.Replica, func() *pbftv1.GetTraceResponse { return b.trace.Report(in) })
}

// traceEvent passes the beginning and the end of a view change to the trace. Only the event loop calls it.
func (r *Replica) traceEvent(e *consensus.Event) {
	switch e.Kind {
	case consensus.EvViewChange:
		r.trace.Asked(e.N, e.Cause)
	case consensus.EvNewView:
		info := r.core.Info()
		r.trace.Installed(r.tracePosition(&info))
	default:
	}
}

func (r *Replica) tracePosition(info *consensus.Info) monitor.TracePosition {
	return monitor.TracePosition{Epoch: r.core.Epoch(), View: info.View, Primary: info.Primary}
}
