package proxy

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/private"
)

// Relay implements backend.StandIn.
func (d *proxy) Relay(
	ctx context.Context, q *pbftv1.ProveRequest, submit *pbftv1.SubmitRequest,
) (*pbftv1.ProveResponse, error) {
	if q.GetOwn() {
		return nil, d.Unserved("a replica's own signature")
	}

	if d.key.Changing() != nil {
		return nil, errChangingKey
	}

	var out *pbftv1.ProveResponse
	err := d.ask(ctx, func(client *pbftclient.Client) (err error) {
		out, err = private.Of(client).Relay(ctx, q, submit)
		return err
	})
	if receipt := out.GetReceipt(); submit != nil && receipt != nil {
		repeated := receipt.GetClient() != submit.GetClient() || receipt.GetNumber() != submit.GetNumber()
		d.NoteWrite(ctx, receipt.GetClient(), receipt.GetNumber(), repeated)
	} else if submit != nil {
		d.NoteWrite(ctx, submit.GetClient(), submit.GetNumber(), false)
	}

	if status.Code(err) != codes.Unavailable {
		return out, err
	}

	reason := status.Convert(err).Message()
	if submit != nil { // A replica may have passed the request on before it failed.
		return nil, status.Errorf(codes.DeadlineExceeded,
			"the outcome is unknown, so send the same request again: %s", reason)
	}
	return nil, unavailable(reason)
}
