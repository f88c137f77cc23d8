package pbftclient

import (
	"context"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/client/private"
	"github.com/pbft-go/pbft/internal/clusterview"
	"github.com/pbft-go/pbft/internal/feed"
	"github.com/pbft-go/pbft/internal/request"
)

// This file implements the API that only this module can use, which package private declares and documents.

// Embedding these aliases gives the fields unexported names.
type (
	optionsPart = private.Part[private.Shared]
	clientPart  = private.Part[private.Client]
)

// shared returns what the client shares with the command that has created it.
func (o *Options) shared() private.Shared { return private.Of(o) }

// privateClient implements private.Client.
type privateClient struct{ c *Client }

func (p privateClient) OpenView(ctx context.Context) (context.Context, *clusterview.View, func(), error) {
	return p.c.openView(ctx)
}

func (p privateClient) Feeds() *feed.Hub { return p.c.feeds }

func (p privateClient) Relay(
	ctx context.Context, q *pbftv1.ProveRequest, submit *pbftv1.SubmitRequest,
) (*pbftv1.ProveResponse, error) {
	return p.c.relay(ctx, request.NameOf(p.c.ID()), q, submit)
}
