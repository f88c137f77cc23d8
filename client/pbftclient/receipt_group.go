package pbftclient

import (
	"context"
	"math"
	"sync"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// relayGroup passes on a group that somebody else has signed, and returns a response that it has verified. Its error is
// a gRPC status.
func (c *Client) relayGroup(
	ctx context.Context, in *pbftv1.SubmitGroupRequest, group *request.GroupView,
) (*pbftv1.SubmitGroupResponse, error) {
	var out *pbftv1.SubmitGroupResponse
	proof, view, err := c.confirmedProof(ctx, func(view *clusterview.View) (_ *pbftv1.ProveResponse, err error) {
		out, err = c.fetchGroupProof(ctx, view, in, group)
		return &pbftv1.ProveResponse{Answer: out.GetAnswer()}, err
	})
	if err != nil {
		return nil, err
	}

	// The proof shares its answer with out, which therefore gets the chain too.
	if err := c.addChain(ctx, view, proof, in.GetProofsAfter()); err != nil {
		return nil, err
	}
	return out, nil
}

// fetchGroupProof returns the first response to a group that the keys in view verify. Its answer has no chain.
func (c *Client) fetchGroupProof(
	ctx context.Context, view *clusterview.View, in *pbftv1.SubmitGroupRequest, group *request.GroupView,
) (*pbftv1.SubmitGroupResponse, error) {
	question := signedanswer.QueryOf(group).Question()
	in = &pbftv1.SubmitGroupRequest{Group: in.GetGroup(), Signature: in.GetSignature(), ProofsAfter: math.MaxUint64}
	trusted := view.Known.Anchor()

	// Several replicas may be asked at once, and the proof that wins tells which response to return.
	var responses sync.Map
	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.ProveResponse, error) {
		out, err := pbftv1.NewClusterServiceClient(g).SubmitGroup(ctx, in)
		if err != nil {
			return nil, err
		}

		proof := &pbftv1.ProveResponse{Answer: out.GetAnswer()}
		if err := checkProof(trusted, "", question, proof); err != nil {
			return nil, err
		}
		if err := signedanswer.CheckResults(trusted.Cluster, out); err != nil {
			return nil, err
		}

		responses.Store(proof, out)
		return proof, nil
	}

	proof, err := c.firstProof(ctx, view, true, c.proofHedge(), c.timeProofs(ask))
	if err != nil {
		return nil, err
	}

	out, _ := responses.Load(proof)
	return out.(*pbftv1.SubmitGroupResponse), nil
}
