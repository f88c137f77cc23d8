package pbftclient

import (
	"context"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/client/clusterview"
	"github.com/pbft-go/pbft/internal/client/private"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file implements the API that only this module can use, which package private declares and documents.

// Embedding these aliases gives the fields unexported names.
type (
	optionsPart = private.Part[private.Shared]
	clientPart  = private.Part[private.Client]
	sessionPart = private.Part[private.Reader]
)

// shared returns what the client shares with the command that has created it.
func (o *Options) shared() private.Shared { return private.Of(o) }

// privateClient implements private.Client.
type privateClient struct {
	privateSession
	c *Client
}

func (p privateClient) OpenView(ctx context.Context) (context.Context, *clusterview.View, func(), error) {
	return p.c.openView(ctx)
}

func (p privateClient) Survey(ctx context.Context, id string) (private.Survey, error) {
	found, err := p.c.survey(ctx, id, unreserved)
	return private.Survey{
		Next: found.next, Executed: p.c.executed.Load(), SpareIDs: found.spareIDs, ReadOnly: found.readOnly,
	}, err
}

func (p privateClient) Feeds() *feed.Hub { return p.c.feeds }

func (p privateClient) Relay(
	ctx context.Context, q *pbftv1.ProveRequest, submit *pbftv1.SubmitRequest,
) (*pbftv1.ProveResponse, error) {
	return p.c.relay(ctx, request.NameOf(p.c.ID()), q, submit)
}

// privateSession implements private.Reader.
type privateSession struct{ s *Session }

func (p privateSession) Read(ctx context.Context, op []byte, hint private.Hint) (private.Result, error) {
	r, err := p.s.read(ctx, op, hint)
	return private.Result{Value: r.Value, Gone: r.Gone}, err
}

func (p privateSession) ReadAt(ctx context.Context, n uint64, op []byte, hint private.Hint) (private.Result, error) {
	r, err := p.s.readAt(ctx, n, op, hint)
	return private.Result{Value: r.Value}, err
}

func (p privateSession) TryRead(ctx context.Context, op []byte, hint private.Hint) (private.Result, bool, error) {
	r, ok, err := p.s.readUnordered(ctx, op, hint)
	return private.Result{Value: r.Value, Gone: r.Gone}, ok, err
}
