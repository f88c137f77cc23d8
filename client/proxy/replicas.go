package proxy

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/private"
)

// This file makes the calls to replicas for which the client library has no method.

// ListLog returns executed batches.
func (d *proxy) ListLog(ctx context.Context, in *pbftv1.ListLogRequest) (*pbftv1.ListLogResponse, error) {
	return d.port.AnswerLog(ctx, in, d.log)
}

func (d *proxy) log(ctx context.Context, from uint64, limit int) (out *pbftv1.ListLogResponse, err error) {
	err = d.ask(ctx, func(client *pbftclient.Client) error {
		ctx, view, done, err := private.Of(client).OpenView(ctx)
		if err != nil {
			return err
		}
		defer done()

		out, err = agreedLog(ctx, view, from, limit)
		return err
	})
	return out, err
}

// agreedLog returns the log entries on which f+1 replicas agree.
func agreedLog(ctx context.Context, v *clusterview.View, from uint64, limit int) (*pbftv1.ListLogResponse, error) {
	if err := v.Confirm(ctx); err != nil {
		return nil, err
	}

	var denied atomic.Int32
	out, err := clusterview.AskAgreed(ctx, v,
		func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.ListLogResponse, error) {
			log, err := pbftv1.NewAdminServiceClient(g).ListLog(ctx, &pbftv1.ListLogRequest{From: from, Limit: uint32(limit)})
			if clusterview.Denied(err) {
				denied.Add(1)
			}
			for _, e := range log.GetEntries() {
				e.View = 0 // The view may differ between correct replicas.
			}
			return log, err
		})
	if err != nil && int(denied.Load()) >= v.Voters().WeakQuorum() {
		return nil, status.Errorf(denialCode(err), "the cluster refuses this proxy's key: %v", err)
	}
	return out, err
}

// RequestViewChange passes a caller's complaint about the primary on to the replicas.
func (d *proxy) RequestViewChange(
	ctx context.Context, in *pbftv1.RequestViewChangeRequest,
) (*pbftv1.RequestViewChangeResponse, error) {
	return d.port.AnswerComplaint(ctx, in, d.complain)
}

// complain merges the complaints that arrive while one is being passed on into that one.
func (d *proxy) complain() {
	if d.complaining.CompareAndSwap(false, true) {
		d.running.Go(func() {
			defer d.complaining.Store(false)
			d.requestViewChange()
		})
	}
}

// requestViewChange asks all replicas for a view change. As when a replica is asked directly, there is no guarantee
// that one will happen.
func (d *proxy) requestViewChange() {
	ctx, v, done, err := private.Of(d.key.Client()).OpenView(d.calls)
	if err != nil {
		return // The client has been closed.
	}
	defer done()

	clusterview.AskAll(ctx, v,
		func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.RequestViewChangeResponse, error) {
			return pbftv1.NewCompatServiceClient(g).RequestViewChange(ctx, &pbftv1.RequestViewChangeRequest{
				Action: "view change",
			})
		})
}
