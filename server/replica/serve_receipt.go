package replica

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/execution"
)

// Receipt returns a signed receipt for a request, together with its result. The receipt is nil unless the request was
// executed.
func (b backend) Receipt(ctx context.Context, client string, number uint64) (*pbftv1.Receipt, request.Result, error) {
	type answer struct {
		receipt request.Receipt
		result  request.Result
		err     error
	}
	a, err := askExecutor(ctx, b.exec, func(e *execution.Engine) (a answer) {
		a.receipt, a.result, a.err = e.Receipt(client, number)
		return a
	})
	if err == nil && a.err != nil {
		err = status.Error(codes.OutOfRange, a.err.Error()) // The batch is gone, so asking again would not help.
	}
	if err != nil || a.result.Status != request.StatusOK {
		return nil, a.result, err
	}
	// The key can change with the epoch, so only the event loop may read it.
	signer, err := askLoop(ctx, b.Replica, func() crypto.Signer { return b.signer() })
	if err != nil {
		return nil, a.result, err
	}
	r, result := &a.receipt, &a.result
	sig := r.Sign(signer, b.cluster)
	out := &pbftv1.Receipt{
		ClusterId: b.cluster[:], Epoch: r.Epoch, Client: client, Number: number,
		Kind: pbftv1.RequestKind(r.Kind), Op: r.Op, N: r.N,
		Signatures: []*pbftv1.ReceiptSignature{{Replica: uint32(b.o.Index), Signature: sig[:]}},
	}
	if result.Tombstone {
		out.Tombstone = &pbftv1.Tombstone{Digest: result.Digest[:], Size: result.Size}
	} else {
		out.Result = result.Value
	}
	return out, a.result, nil
}
