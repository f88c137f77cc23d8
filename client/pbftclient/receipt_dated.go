package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// lastSignersWait is how long the remaining voters get to sign a dated receipt, beyond the time that the others took.
const lastSignersWait = 100 * time.Millisecond

var errDatedReceipt = errors.New(`it is a dated receipt, which only "pbft verify" reads`)

func (p privateSession) DatedReceipt(ctx context.Context, number uint64) (*pbftv1.Answer, error) {
	s := p.s
	pauses := wait.Backoff{First: receiptPause, Max: maxBackoff * receiptPause}
	for {
		q := newQuestion(pbftv1.Subject_SUBJECT_DATED_RECEIPT, []byte(s.id))
		q.Number = number
		q.ProofsAfter = 0
		proof, err := s.c.relay(ctx, "", q, nil)
		if err == nil {
			return proof.GetAnswer(), nil
		}

		reason := status.Convert(err).Message()
		switch status.Code(err) {
		case codes.FailedPrecondition, codes.Unimplemented:
			return nil, invalid("%s", reason)
		case codes.Unauthenticated, codes.PermissionDenied:
			return nil, &RefusedError{Reason: "UNAUTHENTICATED", Message: reason}
		case codes.OutOfRange:
			return nil, tooOld(reason)
		default:
		}
		if err := s.c.pause(ctx, pauses.Next()); err != nil {
			return nil, fmt.Errorf("pbftclient: no dated receipt (%w): %s", err, reason)
		}
	}
}

// collectDated is like fetchProof, for a dated receipt. It asks each voter for its own signature, because a replica
// that collected them could leave out the correct clocks. It settles for fewer than 2f+1 only once every voter has
// answered or failed. It waits briefly for more, with which the receipt outlasts more changes of keys.
func collectDated(ctx context.Context, view *clusterview.View, q *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
	anchor := view.Known.Anchor()
	voters := view.Voters()
	ask := func(ctx context.Context, i int) (*pbftv1.Answer, error) { return askDated(ctx, view, i, q) }

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	began := time.Now()
	var enough *time.Timer

	var refusals quorum.Tally[codes.Code]
	var reasons quorum.Tally[string]
	merged := map[string]*pbftv1.Answer{}
	for a := range quorum.Poll(ctx, voters, ask) {
		if a.Err != nil {
			refusals.Add(a.Replica, status.Code(a.Err))
			reasons.Add(a.Replica, a.Err.Error())
			if !voters.Vouch(^refusals.Heard()) {
				break
			}
			continue
		}

		// Of two results with the same signed part, the longer one also has the value.
		answer := a.Value
		statement := string(signedanswer.Statement(anchor.Cluster, answer))
		answer.Signatures = append(merged[statement].GetSignatures(), answer.GetSignatures()...)
		if other := merged[statement].GetResult(); len(other) > len(answer.GetResult()) {
			answer.Result = other
		}
		merged[statement] = answer
		if enough == nil && len(answer.GetSignatures()) >= signedanswer.Wanted(anchor, answer) {
			enough = time.AfterFunc(time.Since(began)+lastSignersWait, stop)
		}
	}
	if enough != nil {
		enough.Stop()
	}

	if best := bestDated(view, merged); best != nil {
		return &pbftv1.ProveResponse{Answer: best}, nil
	}
	code, agreed := refusals.Agreed(voters)

	// While enough replicas are not too old, those that are down are to blame, and may come back.
	unable := refusals.Saying(codes.Unimplemented)
	mayRecover := voters.Vouch(unable) && voters.Vouch(^unable)
	if !agreed || mayRecover || code == codes.Unknown || code == codes.DeadlineExceeded {
		code = codes.Unavailable
	}
	return nil, status.Error(code, quorum.Explain(&reasons, voters))
}

// askDated returns a dated receipt that has the valid signature of one replica, and no other.
func askDated(ctx context.Context, view *clusterview.View, i int, q *pbftv1.ProveRequest) (*pbftv1.Answer, error) {
	own := proto.CloneOf(q)
	own.Own = true
	fetch := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.ProveResponse, error) {
		return pbftv1.NewClusterServiceClient(g).Prove(ctx, own, grpc.MaxCallRecvMsgSize(wire.MaxPageMessage))
	}
	x, err := clusterview.AskOne(ctx, view, i, fetch)
	if err != nil {
		return nil, err
	}

	anchor := view.Known.Anchor()
	answer := x.GetAnswer()
	valid, err := signedanswer.ValidSignatures(anchor, answer)
	isOwn := len(valid) == 1 && int(valid[0].GetReplica()) == i
	if err != nil || !isOwn || !signedanswer.Matches(x, q, "") || answer.GetEpoch() < anchor.Epoch {
		return nil, errWrongProof
	}
	answer.Signatures = valid
	return answer, nil
}

// bestDated returns the valid answer that proves the earliest time, or nil. There can be several if some replicas lack
// the request's result. The result is worth the time that a poll may take, but not a clock that is far ahead.
func bestDated(view *clusterview.View, answers map[string]*pbftv1.Answer) (best *pbftv1.Answer) {
	anchor := view.Known.Anchor()
	earliest := int64(math.MaxInt64)
	for _, a := range answers { //maporder: answers that rank equally are equally good
		if len(a.GetSignatures()) < signedanswer.Needed(anchor, a) {
			continue
		}

		rank := signedanswer.ExecutedByUS(anchor, a, a.GetSignatures())
		dated, _ := signedanswer.ParseDatedReceipt(anchor.Cluster, a) // askDated has checked its form.
		if request.LacksResult(dated.Receipt.GetTombstone().GetDigest()) {
			rank += view.Timeout().Microseconds()
		}
		if rank < earliest {
			best = a
			earliest = rank
		}
	}
	return best
}
