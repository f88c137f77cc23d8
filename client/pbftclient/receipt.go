package pbftclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/clusterview"
	"github.com/pbft-go/pbft/internal/membership"
	"github.com/pbft-go/pbft/internal/request"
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
// Receipts require replicas with keys. A replica signs a receipt only while it still knows the request's outcome and
// holds its batch. A key with [RightRead] may request the receipts of any client id.
//
// Receipt returns an error that matches [ErrNotExecuted] if the request has not been executed, and one that
// matches [ErrExpired] if it is too old. It can also return the errors of [Session.Outcome].
func (s *Session) Receipt(ctx context.Context, number uint64) (*pbftv1.Receipt, error) {
	if s.c.o.Keys == nil {
		return nil, invalid("a receipt needs replicas with keys: set Options.Keys")
	}
	o, err := s.Outcome(ctx, number)
	if err != nil {
		return nil, err
	}
	if !o.Executed {
		return nil, fmt.Errorf("request %d of client %q %w", number, s.id, ErrNotExecuted)
	}
	var failure error
	for {
		v, err := s.c.votersView()
		if err != nil {
			return nil, ErrClosed
		}
		r, err := s.collectReceipt(ctx, v, number)
		if err == nil || errors.Is(err, ErrExpired) {
			return r, err
		}
		if failure == nil || ctx.Err() == nil {
			failure = err
		}
		// Some replicas may not have executed the request yet, or may be in the next epoch already.
		if err := s.c.pause(ctx, receiptPause); err != nil {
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
func (s *Session) collectReceipt(ctx context.Context, v *clusterview.View, number uint64) (*pbftv1.Receipt, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	fetch := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.GetReceiptResponse, error) {
		return pbftv1.NewReceiptServiceClient(g).GetReceipt(ctx, &pbftv1.GetReceiptRequest{Client: s.id, Number: number})
	}
	ask := func(ctx context.Context, i int) (signedReceipt, error) {
		x, err := clusterview.AskOne(ctx, v, i, fetch)
		if status.Code(err) == codes.OutOfRange {
			return signedReceipt{}, tooOld(err.Error())
		}
		if err != nil {
			return signedReceipt{}, err
		}
		if r := x.GetReceipt(); r.GetClient() != s.id || r.GetNumber() != number {
			return signedReceipt{}, errors.New("its receipt is for another request")
		}
		return checkSignature(s.c.clusterID(), i, v.Known.Anchor().Keys[i], x.GetReceipt())
	}
	type statement struct {
		signed crypto.Digest
		size   uint64 // size is the size of the result, which the signature does not cover.
	}
	var tally agree.Tally[statement]
	var signers agree.Set
	receipts, d := map[int]*pbftv1.Receipt{}, &agree.Disagreement{Needed: v.Voters().Witnesses()}
	for a := range agree.Poll(ctx, v.Voters(), ask) {
		if a.Err != nil {
			d.Failures = append(d.Failures, agree.Failure{Replica: a.Replica, Err: a.Err})
			if v.Voters().Decide(d.Failed(func(err error) bool { return errors.Is(err, ErrExpired) })) {
				return nil, tooOld(fmt.Sprintf("pbftclient: request %d of client %q is too old for a receipt: "+
					"the replicas no longer hold its batch (see history_keep), or it precedes a restore", number, s.id))
			}
			continue
		}
		r := a.Value
		receipts[a.Replica] = r.Receipt
		equal := tally.Add(a.Replica, statement{r.signed, uint64(len(r.GetResult())) + r.GetTombstone().GetSize()})
		if !v.Voters().Vouch(equal) {
			continue
		}
		if signers == 0 {
			defer time.AfterFunc(receiptGrace, cancel).Stop()
		}
		signers = equal
	}
	if signers == 0 {
		return nil, d
	}
	return mergeReceipts(receipts, signers), nil
}

// mergeReceipts returns one receipt with the signatures of all signers. It copies only the fields that
// they have agreed on.
func mergeReceipts(receipts map[int]*pbftv1.Receipt, signers agree.Set) (merged *pbftv1.Receipt) {
	for i := range signers.All() {
		x := receipts[i]
		if merged == nil {
			merged = &pbftv1.Receipt{
				ClusterId: x.GetClusterId(), Epoch: x.GetEpoch(), Client: x.GetClient(), Number: x.GetNumber(),
				Kind: x.GetKind(), Op: x.GetOp(), N: x.GetN(),
				Tombstone: &pbftv1.Tombstone{Digest: x.GetTombstone().GetDigest(), Size: x.GetTombstone().GetSize()},
			}
		}
		if x.GetTombstone() == nil {
			merged.Result, merged.Tombstone = x.GetResult(), nil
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
	return signedReceipt{x, cluster.ValueDigest(signed)}, err
}

// VerifyReceipt checks a receipt against the keys in a configuration, without contacting the cluster, and
// returns the indexes of the replicas that signed it. At least one of those replicas is correct, provided that
// no more than f of the keys are in the wrong hands. The signatures do not cover the size in a tombstone.
//
// The signers must include f+1 replicas that are not listed in cfg.Joining, because any number of joining
// replicas may be faulty in addition to f voters.
func VerifyReceipt(cfg *config.Config, x *pbftv1.Receipt) (signers []int, err error) {
	if !cfg.Keyed() {
		return nil, errors.New("the configuration does not list the replicas' keys, which are needed to verify a receipt")
	}
	if n := len(x.GetSignatures()); n > config.MaxNodes {
		return nil, fmt.Errorf("it has %d signatures, but a cluster has at most %d replicas", n, config.MaxNodes)
	}
	file, err := membership.FromFile(cfg)
	if err != nil {
		return nil, err
	}
	r, err := receiptOf(cfg.ClusterID, x)
	if err != nil {
		return nil, err
	}
	list := make([]request.ReceiptSignature, len(x.GetSignatures()))
	for i, s := range x.GetSignatures() {
		list[i] = request.ReceiptSignature{Replica: int(s.GetReplica()), Signature: s.GetSignature()}
	}
	signers, err = r.Verify(cfg.ClusterID, file.Anchor().Keys, list)
	if err != nil {
		return nil, err
	}
	joining := file.Voters().Where(func(i int) bool { return slices.Contains(cfg.Joining, cfg.Nodes[i].Key) })
	voters := agree.NewVoters(slices.DeleteFunc(slices.Collect(file.Voters().All()), joining.Has)...)
	if valid := agree.SetOf(signers...); !voters.Vouch(valid) {
		return nil, fmt.Errorf("it needs the signatures of %d voters, and has %d: "+
			"the replicas %v do not count, because they have no vote in this configuration",
			voters.Witnesses(), voters.Count(valid), slices.Collect(joining.All()))
	}
	return signers, nil
}

// receiptOf converts a receipt to the form that the replicas sign.
func receiptOf(cluster crypto.ClusterID, x *pbftv1.Receipt) (*request.Receipt, error) {
	if !bytes.Equal(x.GetClusterId(), cluster[:]) {
		return nil, fmt.Errorf("it belongs to cluster %.64x, but the configuration describes cluster %x",
			x.GetClusterId(), cluster[:])
	}
	if kind := x.GetKind(); kind < 0 || kind > math.MaxUint8 { // only one byte of it is signed
		return nil, fmt.Errorf("there are no requests of kind %d", kind)
	}
	r := &request.Receipt{
		Epoch: x.GetEpoch(), Client: x.GetClient(), Number: x.GetNumber(), Kind: request.Kind(x.GetKind()),
		Op: x.GetOp(), N: x.GetN(), Result: cluster.ValueDigest(x.GetResult()),
	}
	if t := x.GetTombstone(); t != nil {
		if len(t.GetDigest()) != len(r.Result) || len(x.GetResult()) > 0 {
			return nil, errors.New("it must have either a result or a 32-byte digest of one")
		}
		r.Result = crypto.Digest(t.GetDigest())
	}
	return r, nil
}
