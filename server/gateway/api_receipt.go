package gateway

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// maxReceipts is the maximum number of receipts that a replica signs per second. Each one may have to read a batch from
// disk, which holds up execution.
const maxReceipts = 100

var errNoKeys = status.Error(codes.FailedPrecondition,
	"the replicas have no keys, so their signatures prove nothing: see nodes[].key in the configuration")

// GetReceipt returns this replica's signed statement of an executed request's outcome.
func (a api) GetReceipt(ctx context.Context, in *pbftv1.GetReceiptRequest) (*pbftv1.GetReceiptResponse, error) {
	if err := checkNumber("number", in.GetNumber()); err != nil {
		return nil, err
	}
	if err := a.maySee(ctx, in.GetClient()); err != nil {
		return nil, err
	}
	if err := a.role.checkServed("receipts on this route, only at POST /v1/prove"); err != nil {
		return nil, err
	}
	if !a.config().Keyed() {
		return nil, errNoKeys
	}

	ctx, cancel := withWait(ctx)
	defer cancel()
	owner := turnOwner(ctx, in.GetClient())
	if !a.receipts.take(ctx, owner) {
		return nil, later(codes.ResourceExhausted, time.Second/maxReceipts,
			"this replica signs at most %d receipts per second", maxReceipts)
	}

	receipt, result, err := a.backend.Receipt(ctx, owner, in.GetClient(), in.GetNumber())
	switch {
	case err != nil:
		return nil, errUnavailable(ctx, err)
	case result.Status == request.StatusNotExecuted:
		if err := request.CheckNotRevocationID(in.GetClient()); err != nil {
			return nil, invalid("client", "%v", err)
		}
		return nil, status.Errorf(codes.NotFound, "request %d of client %q has not been executed yet",
			in.GetNumber(), in.GetClient())
	case result.Status != request.StatusOK:
		return nil, a.outcomeError(ctx, &result, in.GetClient())
	}
	return &pbftv1.GetReceiptResponse{Receipt: receipt}, nil
}
