package pbftclient

import (
	"context"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/internal/privateapi"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/mirror"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file implements the API that only this module can use, which package privateapi declares and documents.

// Embedding these aliases gives the fields unexported names.
type (
	optionsPart = private.Part[privateapi.Shared]
	clientPart  = private.Part[privateapi.Client]
	sessionPart = private.Part[privateapi.Session]
	wordingPart = private.Part[privateapi.Wording] //nolint:unused // ApplicationError embeds it.
)

// shared returns what the client shares with the command that has created it.
func (o *Options) shared() privateapi.Shared { return private.Of(o) }

// privateClient implements privateapi.Client.
type privateClient struct{ c *Client }

func (p privateClient) OpenView(ctx context.Context) (context.Context, *clusterview.View, func(), error) {
	return p.c.openView(ctx)
}

func (p privateClient) Survey(ctx context.Context, id string) (privateapi.Survey, error) {
	found, err := p.c.survey(ctx, id, unreserved)
	return privateapi.Survey{Next: found.next, SpareIDs: found.spareIDs, ReadOnly: found.readOnly}, err
}

func (p privateClient) Feeds() *feed.Hub { return p.c.feeds }

func (p privateClient) MirrorSource() mirror.Source { return feedSource(p) }

func (p privateClient) AddChain(ctx context.Context, proof *pbftv1.ProveResponse) error {
	view, err := p.c.confirmedView(ctx)
	if err != nil {
		return err
	}
	return p.c.addChain(ctx, view, proof, 0)
}

func (p privateClient) Relay(
	ctx context.Context, q *pbftv1.ProveRequest, submit *pbftv1.SubmitRequest,
) (*pbftv1.ProveResponse, error) {
	return p.c.relay(ctx, request.NameOf(p.c.ID()), q, submit)
}

func (p privateClient) RelayGroup(
	ctx context.Context, in *pbftv1.SubmitGroupRequest, group *request.GroupView,
) (*pbftv1.SubmitGroupResponse, error) {
	return p.c.relayGroup(ctx, in, group)
}

func (p privateClient) Rules() (version, epoch uint64) {
	p.c.mu.Lock()
	defer p.c.mu.Unlock()
	return p.c.confirm.standing.version, p.c.epoch
}

func (p privateClient) Locking() privateapi.Locking { return privateSession{p.c.first}.Locking() }

func (p privateClient) PrepareToWrite() { p.c.writer().prepare() }

func (p privateClient) Application(ctx context.Context) (string, error) { return p.c.application(ctx) }

func (p privateClient) KnownApplication() string {
	name, _ := p.c.knownApplication()
	return name
}

func (p privateClient) RecentBatch() uint64 { return p.c.knownBatch() }

func (p privateClient) ReadLong(ctx context.Context, op []byte) (value []byte, ok bool) {
	r, err := p.c.first.askRead(ctx, op, readGoal{kind: orFail, long: true})
	return r.Value, err == nil
}

// privateSession implements privateapi.Session.
type privateSession struct{ s *Session }

func (p privateSession) Client() privateapi.Client { return privateClient{p.s.c} }

func (p privateSession) PrepareToWrite() { p.s.prepare() }

func (p privateSession) Locking() privateapi.Locking {
	c := p.s.c
	shared := c.o.shared()
	l := privateapi.Locking{ID: p.s.id, ExpiryMargin: shared.ExpiryMargin, Warn: shared.Warn}
	if l.Warn == nil {
		l.Warn = func(text string) { c.log.Warn(text) }
	}

	l.Trouble = func(waited time.Duration) string {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.stateSince(c.now() - int64(waited))
	}
	return l
}
