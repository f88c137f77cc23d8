package pbftclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	// receiptPause is the pause between two attempts to collect a receipt.
	receiptPause = 100 * time.Millisecond

	// receiptGrace is how long to wait for further signatures once there are enough. The more signatures a receipt has,
	// the more changes of members it remains valid through.
	receiptGrace = 500 * time.Millisecond
)

// Receipt returns proof that the request with the given number was executed, signed by at least f+1 voters.
// [VerifyReceipt] checks the proof without contacting the cluster.
//
// Receipts require replicas with keys. A replica signs a receipt for as long as the request's batch is in its history,
// whatever the client has sent since. A key with [RightRead] may request the receipts of any client id. If the history
// lacks the result, the receipt has a tombstone whose digest is all zeros, and proves only the execution.
//
// Receipt returns an error that matches [ErrNotExecuted] if the request has not been executed, and one that matches
// [ErrExpired] if it may have been, but is not in the history. It can also return the errors of [Session.Outcome].
func (s *Session) Receipt(ctx context.Context, number uint64) (*pbftv1.Receipt, error) {
	if s.c.o.Keys == nil {
		return nil, invalid("a receipt needs replicas with keys: set Options.Keys")
	}
	if err := s.checkID(RequestID{Client: s.id, Number: number}); err != nil {
		return nil, err
	}

	// The loop below keeps trying until ctx ends, so a request that has not been executed must be caught first.
	switch o, err := s.lookUp(ctx, number); {
	case errors.Is(err, ErrExpired): // The history may still have the request.
	case err != nil:
		return nil, err
	case !o.Executed:
		return nil, fmt.Errorf("request %d of client %q %w", number, s.id, ErrNotExecuted)
	}

	var failure error
	pauses := wait.Backoff{First: receiptPause, Max: maxBackoff * receiptPause}
	for began := time.Now(); ; {
		view, err := s.c.confirmedView(ctx)
		if err != nil {
			return nil, reasonOf(err)
		}
		view.Patience = max(view.Patience, time.Since(began)) // Searching a long history takes time.

		receipt, err := s.collectReceipt(ctx, view, number)
		if err == nil && s.c.o.Signer != nil { // Members can change only if clients have keys.
			err = attachChain(ctx, view, receipt)
		}
		if err == nil || errors.Is(err, ErrExpired) {
			return receipt, err
		}

		// An attempt that ctx has cut short explains less than the one before it.
		if failure == nil || ctx.Err() == nil {
			failure = err
		}

		// Some replicas may not have executed the request yet, or may be in the next epoch already.
		if err := s.c.pause(ctx, pauses.Next()); err != nil {
			return nil, fmt.Errorf("pbftclient: no receipt (%w): %w", err, failure)
		}
	}
}

// tooOld is the error for a request that is too old for a receipt. It matches ErrExpired but has its own message,
// because the message of ErrExpired would be misleading for a request that is known to have been executed.
type tooOld string

func (e tooOld) Error() string      { return string(e) }
func (tooOld) Is(target error) bool { return target == ErrExpired }

// A signedReceipt is one replica's receipt, with a valid signature.
type signedReceipt struct {
	*pbftv1.Receipt
	signed crypto.Digest // signed is the digest of the signed bytes.
}

// collectReceipt asks each voter for its signature once.
func (s *Session) collectReceipt(ctx context.Context, view *clusterview.View, number uint64) (*pbftv1.Receipt, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	fetch := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.GetReceiptResponse, error) {
		return pbftv1.NewReceiptServiceClient(g).GetReceipt(ctx, &pbftv1.GetReceiptRequest{Client: s.id, Number: number})
	}
	ask := func(ctx context.Context, i int) (signedReceipt, error) {
		x, err := clusterview.AskOne(ctx, view, i, fetch)
		if status.Code(err) == codes.OutOfRange {
			return signedReceipt{}, tooOld(err.Error())
		}
		if err != nil {
			return signedReceipt{}, err
		}
		if r := x.GetReceipt(); r.GetClient() != s.id || r.GetNumber() != number {
			return signedReceipt{}, errors.New("its receipt is for another request")
		}
		return checkSignature(s.c.clusterID(), i, view.Known.Anchor().Keys[i], x.GetReceipt())
	}

	type statement struct {
		signed crypto.Digest
		size   uint64 // size is the size of the result, which the signature does not cover.
	}
	var tally quorum.Tally[statement]
	var signers, withoutResult quorum.Set
	receipts := map[int]*pbftv1.Receipt{}
	disagreement := &quorum.Disagreement{Needed: view.Voters().WeakQuorum()}
	for a := range quorum.Poll(ctx, view.Voters(), ask) {
		if a.Err != nil {
			disagreement.Failures = append(disagreement.Failures, quorum.Failure{Replica: a.Replica, Err: a.Err})

			// Replicas may keep different amounts of history, so the client gives up only when a quorum lacks the request.
			lacking := disagreement.Failed(func(err error) bool { return errors.Is(err, ErrExpired) })
			if view.Voters().Decide(lacking) {
				return nil, tooOld(fmt.Sprintf("pbftclient: request %d of client %q is too old for a receipt, "+
					"or was never executed: it is not in the replicas' history (see docs/audit.md#receipts)", number, s.id))
			}
			continue
		}

		receipt := a.Value
		receipts[a.Replica] = receipt.Receipt
		equal := tally.Add(a.Replica, statement{
			signed: receipt.signed,
			size:   uint64(len(receipt.GetResult())) + receipt.GetTombstone().GetSize(),
		})
		if !view.Voters().Vouch(equal) {
			continue
		}

		// A receipt that proves only the execution is a last resort while f+1 other voters may still sign the result.
		if request.LacksResult(receipt.GetTombstone().GetDigest()) {
			withoutResult = equal
			if view.Voters().Vouch(^equal) {
				continue
			}
		}

		if signers == 0 {
			grace := time.AfterFunc(receiptGrace, cancel)
			defer grace.Stop()
		}
		signers = equal
	}

	signers = cmp.Or(signers, withoutResult)
	if signers == 0 {
		return nil, disagreement
	}
	return mergeReceipts(receipts, signers), nil
}

// mergeReceipts returns one receipt with the signatures of all signers. It copies only the fields that
// they have agreed on.
func mergeReceipts(receipts map[int]*pbftv1.Receipt, signers quorum.Set) (merged *pbftv1.Receipt) {
	for i := range signers.All() {
		x := receipts[i]
		if merged == nil {
			merged = &pbftv1.Receipt{
				ClusterId: x.GetClusterId(), Epoch: x.GetEpoch(), Client: x.GetClient(), Number: x.GetNumber(),
				Kind: x.GetKind(), Op: x.GetOp(), N: x.GetN(),
				Tombstone: &pbftv1.Tombstone{Digest: x.GetTombstone().GetDigest(), Size: x.GetTombstone().GetSize()},
			}
		}

		// The signatures cover the result's digest, so the value from any one signer fits them all.
		if x.GetTombstone() == nil {
			merged.Result = x.GetResult()
			merged.Tombstone = nil
		}

		signature := &pbftv1.ReceiptSignature{Replica: uint32(i), Signature: x.GetSignatures()[0].GetSignature()}
		merged.Signatures = append(merged.Signatures, signature)
	}
	return merged
}

// checkSignature checks that a receipt has the signature of one replica, and no other.
func checkSignature(
	cluster crypto.ClusterID, replica int, key crypto.PublicKey, x *pbftv1.Receipt,
) (signedReceipt, error) {
	r, err := receiptOf(cluster, x)
	if err != nil {
		return signedReceipt{}, err
	}
	list := x.GetSignatures()
	if len(list) != 1 || int(list[0].GetReplica()) != replica {
		return signedReceipt{}, errors.New("its receipt must have exactly one signature, its own")
	}

	signed := r.Append(nil, cluster)
	err = crypto.Verify(key, cluster, crypto.TagReply, signed, list[0].GetSignature())
	return signedReceipt{Receipt: x, signed: cluster.ValueDigest(signed)}, err
}
