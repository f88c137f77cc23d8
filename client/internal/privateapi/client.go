// Package privateapi declares the part of the Go client's API that only this module can use. Whatever package
// pbftclient exports has to stay for ever and must not mention internal types, so the backups, the commands and the
// proxies reach what else they need through package private:
//
//	private.Set(&options, Shared{Pool: pool})
//	pages := private.Of(client).Feeds().Pages(ctx, feed.Log, from)
package privateapi

import (
	"context"
	"errors"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/mirror"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Shared is the private part of a pbftclient.Options. It holds what a command shares with a client, so that it connects
// to each replica only once.
type Shared struct {
	// Pool holds the connections. If it is nil, the client has its own.
	Pool *membership.Pool

	// View, if it is not nil, is used by all administrative calls, which then must not run concurrently. The calls update
	// it, so the command sees whatever they have learned.
	View *clusterview.View

	// IDSuffix, if it is set, takes the place of "/go-" in the ids that a service claims. MaxIDs, if it is set, limits
	// the numbers that follow it.
	IDSuffix string
	MaxIDs   uint64

	// Linger makes Close wait a moment for late replies, which may be false.
	Linger bool

	// ExpiryMargin is how much too soon a faulty primary can make a key expire, going by the configuration file. It is 0
	// if the options do not come from one.
	ExpiryMargin time.Duration

	// Warn, if it is not nil, gets the warnings about locks, which otherwise go to the client's logger.
	Warn func(text string)

	// Reread, if it is not nil, returns the cluster as the configuration file describes it now. The client then leaves it
	// to the callers of CheckFile to report an outdated file.
	Reread func() (*membership.Cluster, error)

	// Executed, if it is not nil, is told the id of each request that an administrative call has had executed. It runs in
	// that call's goroutine.
	Executed func(client string, number uint64)
}

// Client is the private part of a pbftclient.Client.
type Client interface {
	// Rules returns the latest version of the rules that the replicas have confirmed, or 0 if the client has no key, and
	// the client's epoch.
	Rules() (version, epoch uint64)

	// Locking returns that of the default session.
	Locking() Locking

	// PrepareToWrite begins to find a client id and a number for the first write, and returns at once.
	PrepareToWrite()

	// Application returns the name of the cluster's application. It asks at most once.
	Application(ctx context.Context) (string, error)

	// KnownApplication is like Application, but asks nobody, and returns "" if the client has yet to learn the name.
	KnownApplication() string

	// RecentBatch returns a batch that f+1 replicas have confirmed since the last seal, or 0. It asks nobody.
	RecentBatch() uint64

	// SubmitAnnounced is like Submit, for a client with Options.Service. It calls announce with the request's id just
	// before it sends the request, and never moves the operation to another id, because the caller may retry under that
	// one.
	SubmitAnnounced(ctx context.Context, op []byte, announce func(RequestID)) (Result, error)

	// SendOnce is like SubmitOnce, but first tries the given id, which may have been sent before with or without the key.
	// It also has the errors of Send, and ErrNotUnderKey. It does not check the result.
	SendOnce(ctx context.Context, id RequestID, key string, op []byte) (Result, error)

	// OrderRead orders a request of request.KindRead under an id, or under one of a service's own if that is zero. It
	// leaves the result for request.ParseReadResult, and does not find out what has become of a number that is used or
	// closed.
	OrderRead(ctx context.Context, id RequestID, op []byte) (Result, error)

	// ReadLong is like TryRead, for a read on which the replicas may work until the context ends.
	ReadLong(ctx context.Context, op []byte) (value []byte, ok bool)

	// OpenView returns a view of the cluster, and a context that also ends when the client is closed. The caller must
	// call done when it has finished with both.
	OpenView(ctx context.Context) (_ context.Context, v *clusterview.View, done func(), err error)

	// Unusable returns why the client cannot work without a new configuration, or nil. It does not ask the cluster.
	Unusable() error

	// CheckFile returns why the configuration file should be replaced, or nil. It does not ask the cluster, and reports
	// false if the client is too far out of touch to tell.
	CheckFile() (known bool, outdated error)

	// CheckOrdering asks the replicas whether the cluster can order requests, and returns nil if so. It orders nothing,
	// and needs no right. Low disks make no difference.
	CheckOrdering(ctx context.Context) error

	// Refuses reports whether so many voters say that the given service is not serving that the rest cannot form a
	// quorum.
	// It needs no right either.
	Refuses(ctx context.Context, service string) bool

	// CheckContact waits for signs of life from the replicas. It fails if a quorum of them stays silent for patience
	// while the others send little, or if the client is unusable. It always takes a moment, so it can be called in a loop.
	CheckContact(ctx context.Context, patience time.Duration) error

	// Survey asks a quorum about a client id. It has the errors of Session.NextNumber.
	Survey(ctx context.Context, id string) (Survey, error)

	// Feeds returns the hub that serves the client's followers, for callers that pass on whole pages.
	Feeds() *feed.Hub
	// MirrorSource returns the answers and pages that a mirror needs, confirmed by the replicas.
	MirrorSource() mirror.Source

	// AddChain gives a proof the chain that leads to its epoch from the founding file.
	AddChain(ctx context.Context, proof *pbftv1.ProveResponse) error

	// Relay returns a verified proof for q, which is asked under the client's name unless it has a token. If submit is
	// not nil, it is sent instead of q, which must ask for its receipt. Relay modifies both, and its error is a gRPC
	// status.
	Relay(ctx context.Context, q *pbftv1.ProveRequest, submit *pbftv1.SubmitRequest) (*pbftv1.ProveResponse, error)
	// RelayGroup is like Relay for the group in a call of SubmitGroup.
	RelayGroup(
		ctx context.Context, in *pbftv1.SubmitGroupRequest, group *request.GroupView,
	) (*pbftv1.SubmitGroupResponse, error)
}

// ErrNotUnderKey means that the id of a call of SendOnce has executed its operation, but that the replicas do not know
// its idempotency key.
var ErrNotUnderKey = errors.New("the request has been executed, but not under this idempotency key")

// A Survey is what the replicas know about a client id.
type Survey struct {
	Next     uint64 // Next is one more than the highest number that has been executed, or 0.
	SpareIDs uint64 // SpareIDs is how many more ids the key may use. It is very large if the replicas do not say.
	ReadOnly bool   // ReadOnly is set if the key may not submit under the id.
}

// Wording is the private part of a pbftclient.ApplicationError.
type Wording struct {
	Shown  string // Shown, unless it is empty, replaces the result in the error's text.
	Advice string // Advice, unless it is empty, follows it.
}
