package pbftclient

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// One replica passes on all the signatures of a proof, so the signers' own streams say nothing about them. If fewer
// than a quorum have signed, their keys may have been retired, and a quorum must therefore confirm the epoch.

// confirmedProof returns the proof or the refusal that fetch gets from the current voters, and the view that it was
// given. It calls fetch again if the members have changed in the meantime. Its error is a gRPC status.
func (c *Client) confirmedProof(
	ctx context.Context, fetch func(*clusterview.View) (*pbftv1.ProveResponse, error),
) (*pbftv1.ProveResponse, *clusterview.View, error) {
	c.awaitReplicas(ctx)

	for {
		view, err := c.proofView(ctx)
		if err != nil {
			return nil, nil, statusOf(err)
		}

		proof, failure := fetch(view)
		if !c.membersCanChange() || status.Code(failure) == codes.Unavailable || isSignedByQuorum(proof, view) {
			return proof, view, failure
		}

		isCurrent, err := c.confirmEpoch(ctx, view)
		switch {
		case err != nil:
			return nil, nil, err
		case isCurrent:
			return proof, view, failure
		}
	}
}

// proofView returns the replicas to ask for a proof. It also starts a round if the last one is no longer recent, so
// that the proof rarely has to wait for it.
func (c *Client) proofView(ctx context.Context) (*clusterview.View, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if err := c.awaitVerdict(ctx); err != nil {
		return nil, err
	}
	if c.membersCanChange() && !c.isConfirmed() && c.reachesQuorum() {
		c.startRound()
	}

	view, err := c.lendConns()
	if err != nil {
		return nil, err
	}
	view.Patience += clusterview.AskTimeout // A call may wait for the next batch, or for a new view.
	return view, nil
}

// isSignedByQuorum reports whether a proof that checkProof has accepted is an answer with a quorum of signatures.
func isSignedByQuorum(proof *pbftv1.ProveResponse, view *clusterview.View) bool {
	return proof.GetReceipt() == nil && len(proof.GetAnswer().GetSignatures()) >= view.Voters().Quorum()
}

// confirmEpoch has a quorum confirm the epoch of a view. It returns false if the client has learned of a later epoch
// instead. Its error is a gRPC status.
func (c *Client) confirmEpoch(ctx context.Context, view *clusterview.View) (isCurrent bool, err error) {
	// A round hangs if the links to some replicas have gone silent, although the others may still reach them.
	brief, cancel := context.WithTimeout(ctx, c.proofHedge())
	defer cancel()

	decided := c.hasVerdict(brief, view) || c.confirmThroughOne(ctx, view) || c.hasVerdict(ctx, view)
	if !decided {
		voters := view.Voters()
		return false, status.Errorf(codes.Unavailable, "%d of the %d replicas must confirm that those which answered are "+
			"still members, but too few can be reached: try again when more are running", voters.Quorum(), voters.Len())
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.confirm.refusal != nil {
		return false, statusOf(c.confirm.refusal)
	}
	return c.epoch == view.Known.Epoch(), nil
}

// hasVerdict waits like awaitRound, and reports whether the epoch of a view has been confirmed or has ended, or the
// client has been refused.
func (c *Client) hasVerdict(ctx context.Context, view *clusterview.View) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.awaitRound(ctx) || c.epoch != view.Known.Epoch() || c.confirm.refusal != nil
}

// confirmThroughOne asks a single replica to have a quorum sign a random nonce. It reports whether they have done so in
// the epoch of the view, which counts like a round.
func (c *Client) confirmThroughOne(ctx context.Context, view *clusterview.View) bool {
	// Any right allows this question, and no write changes its answer.
	q := newQuestion(pbftv1.Subject_SUBJECT_NUMBERS, nil)

	asked := time.Now()
	proof, err := c.fetchProof(ctx, view, request.NameOf(c.ID()), q, nil)

	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil || proof.GetAnswer().GetEpoch() != c.epoch || c.epoch != view.Known.Epoch() {
		return false
	}

	c.confirm.asked = asked
	c.announce() // Other calls may be waiting for the round.
	return true
}

// statusOf turns the client's reason for asking no replica into the status with which a replica would have failed the
// call.
func statusOf(err error) error {
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return status.Error(codes.Unauthenticated, refused.Message)
	}
	return status.Error(codes.Unavailable, err.Error())
}
