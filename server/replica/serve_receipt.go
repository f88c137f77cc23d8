package replica

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/gateway"
	"github.com/pbft-go/pbft/server/internal/search"
)

// An unsignedReceipt holds the results of Engine.Receipt.
type unsignedReceipt struct {
	receipt request.Receipt
	result  request.Result
	err     error
}

// useHistory gives the finder access to the engine.
func (x *executor) useHistory(f func(search.History)) error {
	_, err := askExecutor(context.Background(), x, func(e *execution.Engine) bool {
		f(e)
		return true
	})
	return err
}

// findReceipt looks for a request in the client table, and then in the history.
func (x *executor) findReceipt(ctx context.Context, caller, client string, number uint64) (unsignedReceipt, error) {
	found, err := askExecutor(ctx, x, func(e *execution.Engine) (a unsignedReceipt) {
		a.receipt, a.result, a.err = e.Receipt(client, number)
		return a
	})
	if err != nil || found.result.Status != request.StatusExpired {
		return found, err
	}

	n, err := x.finder.Find(ctx, caller, client, number)
	if err != nil {
		return found, err
	}
	if n == 0 {
		if err := x.checkRefilled(ctx, archive.Span(1, archive.MaxBatch)); err != nil {
			return found, err
		}
		return found, status.Errorf(codes.OutOfRange, "request %d of client %q is not in this replica's history: "+
			"either it was never executed, or the replica lacks its batch (see docs/operations.md#disks)", number, client)
	}

	return askExecutor(ctx, x, func(e *execution.Engine) (a unsignedReceipt) {
		a.receipt, a.result, a.err = e.ReceiptIn(n, client, number)
		return a
	})
}

// Receipt returns a signed receipt for a request, together with its result. The receipt is nil unless the request
// was executed.
func (b served) Receipt(
	ctx context.Context, caller, client string, number uint64,
) (*pbftv1.Receipt, request.Result, error) {
	found, err := b.exec.findReceipt(ctx, caller, client, number)
	if err == nil && found.err != nil {
		// Unless the replica is about to fetch the batch, asking again would not help.
		n := found.result.N
		err = cmp.Or(b.exec.checkRefilled(ctx, archive.Span(n, n)), status.Error(codes.OutOfRange, found.err.Error()))
	}
	if err != nil || found.result.Status != request.StatusOK {
		return nil, found.result, err
	}

	// The key can change with the epoch, so only the event loop may read it.
	signer, err := askLoop(ctx, b.Replica, func() crypto.Signer { return b.signer() })
	if err != nil {
		return nil, found.result, err
	}

	out, statement := b.draftReceipt(&found)
	sig := signer.Sign(b.cluster, crypto.TagReply, statement)
	out.Signatures = []*pbftv1.ReceiptSignature{{Replica: uint32(b.o.Index), Signature: sig[:]}}
	return out, found.result, nil
}

// draftReceipt returns a receipt without signatures, and the bytes to sign.
func (b served) draftReceipt(a *unsignedReceipt) (out *pbftv1.Receipt, statement []byte) {
	r := &a.receipt
	result := &a.result
	out = &pbftv1.Receipt{
		ClusterId: b.cluster[:], Epoch: r.Epoch, Client: r.Client, Number: r.Number,
		Kind: pbftv1.RequestKind(r.Kind), Op: r.Op, N: r.N,
	}

	if result.Tombstone {
		out.Tombstone = &pbftv1.Tombstone{Digest: result.Digest[:], Size: result.Size}
	} else {
		out.Result = b.told(result.Value)
		r.Result = b.cluster.ValueDigest(out.GetResult())
	}
	return out, r.Append(nil, b.cluster)
}

// draftDated completes the draft of a dated receipt. It runs on the executor.
func (b served) draftDated(draft *gateway.Draft, question *message.FetchSignature) error {
	engine := b.exec.Engine
	batch := max(question.Batch, 1) // There is no batch 0.
	r, result, err := engine.ReceiptIn(batch, string(question.Op), question.Number)
	if err != nil {
		return err
	}
	receipt, _ := b.draftReceipt(&unsignedReceipt{receipt: r, result: result})

	for record := range engine.Records(batch, batch, false) {
		dated := signedanswer.DatedReceipt{Receipt: receipt, AgreedUS: record.TimeUS}
		b.setAnswer(draft, question, "", dated.Encode(b.cluster))

		// The history holds only executed batches, so this clock is read after the execution, whatever the primary did.
		draft.TimeUS = time.Now().UnixMicro()
		return nil
	}
	return errNotCurrent
}
