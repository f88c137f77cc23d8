package pbftclient

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// withRemedy adds the command that grants the query right to a refusal for lack of it. On a stream, the replicas deny a
// read without a text, and only they know the key's present rights, so this asks them again.
func (c *Client) withRemedy(ctx context.Context, err error) error {
	refused, ok := errors.AsType[*RefusedError](err)
	if !ok || !request.Lacks(refused, request.RightQuery) {
		return err
	}
	view, failure := c.votersView()
	if failure != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.ReadResponse, error) {
		return pbftv1.NewReadServiceClient(g).Read(ctx, &pbftv1.ReadRequest{})
	}

	errs := map[int]error{}
	for a := range clusterview.Poll(ctx, view, ask) {
		errs[a.Replica] = a.Err
		if remedy := clusterview.Remedy(view.Voters(), errs); remedy != "" {
			return &RefusedError{Reason: refused.Reason, Message: refused.Message + remedy}
		}
	}
	return err
}
