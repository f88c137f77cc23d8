package proxy

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/client/private"
)

// ClientID implements backend.StandIn.
func (d *proxy) ClientID(client string) string { return d.o.Name + "/" + client }

// Relay implements backend.StandIn.
func (d *proxy) Relay(
	ctx context.Context, q *pbftv1.ProveRequest, submit *pbftv1.SubmitRequest,
) (*pbftv1.ProveResponse, error) {
	if q.GetOwn() {
		return nil, d.Unserved("a replica's own signature")
	}
	out, err := private.Of(d.o.Client).Relay(ctx, q, submit)
	if submit != nil && status.Code(err) == codes.Unavailable { // That code would mean that it was not executed.
		return nil, status.Errorf(codes.DeadlineExceeded, "the outcome is unknown, so send the same request again: %s",
			status.Convert(err).Message())
	}
	return out, err
}
