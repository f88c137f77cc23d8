package pbftclient

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/client/clusterview"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// proofHedge is how long a replica may take for a proof before the next one is asked too.
const proofHedge = 250 * time.Millisecond

// relay returns a verified proof for q, which name asks unless q has a token. If submit is not nil, it is sent instead
// of q, which must ask for its receipt, and the proof may also have the outcome as its answer. relay modifies both
// arguments, and its error is a gRPC status.
func (c *Client) relay(
	ctx context.Context, name string, q *pbftv1.ProveRequest, submit *pbftv1.SubmitRequest,
) (*pbftv1.ProveResponse, error) {
	c.awaitReplicas(ctx)
	v, err := c.votersView()
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	v.Patience += clusterview.AskTimeout // A call may wait for the next batch, or for a new view.
	// One replica's chain would be of no use, because the part that precedes this client's file cannot be verified.
	after := q.GetProofsAfter()
	q.ProofsAfter = math.MaxUint64
	if submit != nil {
		submit.ProofsAfter = &q.ProofsAfter
	}
	x, err := firstProof(ctx, v, func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.ProveResponse, error) {
		if submit == nil {
			x, err := pbftv1.NewClusterServiceClient(g).Prove(ctx, q)
			return x, cmp.Or(err, checkProof(v.Known.Anchor(), name, q, x))
		}
		out, err := pbftv1.NewClientServiceClient(g).Submit(ctx, submit)
		r := out.GetReceipt()
		kind := cmp.Or(submit.GetKind(), pbftv1.RequestKind_REQUEST_KIND_OPERATION)
		if err == nil && (r.GetKind() != kind || !bytes.Equal(r.GetOp(), submit.GetOp())) {
			err = errWrongProof
		}
		x := &pbftv1.ProveResponse{Receipt: r}
		err = cmp.Or(err, checkProof(v.Known.Anchor(), name, q, x))
		x.Answer = outcomeIn(v.Known.Anchor(), out)
		return x, err
	})
	if err != nil {
		return nil, err
	}
	var chain epochproof.Chain
	epoch := max(x.GetAnswer().GetEpoch(), x.GetReceipt().GetEpoch())
	if after < epoch && c.o.Signer != nil { // Members can change only if clients have keys.
		if chain, err = collectChain(ctx, v, epoch); err != nil {
			return nil, status.Errorf(codes.Unavailable, "collecting the proofs of the changes of members: %v", err)
		}
	}
	signedanswer.SetChain(x, chain.Until(epoch).After(after))
	return x, nil
}

// outcomeIn returns the valid outcome that accompanies the receipt in a response, or nil.
func outcomeIn(trusted epochproof.Anchor, out *pbftv1.SubmitResponse) *pbftv1.Answer {
	a := out.GetOutcome()
	r := out.GetReceipt()
	q := &pbftv1.ProveRequest{
		Subject: pbftv1.Subject_SUBJECT_OUTCOME, Nonce: make([]byte, signedanswer.NonceSize),
		Op: signedanswer.OutcomeQuery{Client: r.GetClient(), Number: r.GetNumber()}.Op(),
	}
	if a.GetEpoch() != r.GetEpoch() || checkProof(trusted, "", q, &pbftv1.ProveResponse{Answer: a}) != nil {
		return nil
	}
	a.Chain = nil
	return a
}

var errWrongProof = errors.New("its response is not a current proof of what was asked")

// checkProof checks that x proves the answer to q, and holds nothing else.
func checkProof(trusted epochproof.Anchor, name string, q *pbftv1.ProveRequest, x *pbftv1.ProveResponse) error {
	a := x.GetAnswer()
	r := x.GetReceipt()
	if q.GetToken() != "" { // Only the signer of the token knows its name, and can check it.
		name = a.GetCaller()
	}
	switch {
	case !signedanswer.Matches(x, q, name), max(a.GetEpoch(), r.GetEpoch()) < trusted.Epoch,
		len(r.GetSignatures()) > len(trusted.Keys):
		return errWrongProof
	case r != nil:
		_, err := verifySigners(trusted, r)
		return err
	}
	valid, err := signedanswer.Verify(trusted, a)
	if err == nil {
		a.Signatures = valid
	}
	return err
}

// firstProof asks a random voter, and one more whenever a call has failed or proofHedge has passed. It stops at the
// first proof, or at a refusal that f+1 of them give.
func firstProof(
	ctx context.Context, v *clusterview.View, ask clusterview.Query[*pbftv1.ProveResponse],
) (last *pbftv1.ProveResponse, err error) {
	voters := v.Known.Anchor().Voters
	first := voters[rand.N(len(voters))]
	turn := make(chan struct{}, len(voters))
	hedge := time.NewTicker(proofHedge)
	defer hedge.Stop()
	inTurn := func(ctx context.Context, i int) (*pbftv1.ProveResponse, error) {
		if i != first {
			select {
			case <-turn:
			case <-hedge.C:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		return clusterview.AskOne(ctx, v, i, ask)
	}
	var refusals quorum.Tally[codes.Code]
	var reasons quorum.Tally[string]
	code := codes.Unavailable
	for a := range quorum.Poll(ctx, v.Voters(), inTurn) {
		if a.Err == nil && a.Value.GetReceipt().GetTombstone() == nil {
			return a.Value, nil
		}
		turn <- struct{}{}
		if a.Err == nil {
			last = a.Value // This replica may have replaced the result with its digest.
		} else {
			reasons.Add(a.Replica, a.Err.Error())
		}
		if c := status.Code(a.Err); v.Voters().Vouch(refusals.Add(a.Replica, c)) {
			switch c {
			case codes.OK:
				return last, nil
			case codes.InvalidArgument, codes.Unauthenticated, codes.PermissionDenied, codes.AlreadyExists,
				codes.FailedPrecondition:
				return nil, status.Error(c, quorum.Explain(&reasons, v.Voters()))
			case codes.NotFound, codes.OutOfRange: // Other replicas may be further ahead, or have more history.
				code = c
			default:
			}
		}
	}
	if last != nil {
		return last, nil
	}
	return nil, status.Error(code, "no replica has returned a proof: "+quorum.Explain(&reasons, v.Voters()))
}
