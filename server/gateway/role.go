package gateway

import (
	"context"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/net/ingress"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// A role holds what the gateway of a replica and that of a proxy both do, but in different ways. A replica
// (replicaRole) submits to its own core, and asks its peers. A proxy (proxyRole) leaves both to a Go client, whose
// answers the cluster has confirmed already. setBackend chooses the role. The features that need a local replica check
// Server.hasReplica instead.
type role interface {
	translating
	ordering
	settling
	reading
	proving
	serving
}

// translating relates what a server and its callers know to what holds in the cluster.
type translating interface {
	// idInCluster returns the id under which the log lists a caller's client id.
	idInCluster(client string) string
	// asCaller is the inverse of idInCluster.
	asCaller(client string) string
	// rulesInForce returns the version of the rules, and the epoch. It asks nobody.
	rulesInForce() (version, epoch uint64)
	// application returns the name of the cluster's application. It asks nobody.
	application() string
	// learnRules asks the cluster for its rules, unless the server knows already whether they have idempotency keys.
	learnRules(ctx context.Context) error
}

// ordering takes a request to the cluster.
type ordering interface {
	// newDispenser returns the dispenser of automatic identities. It does not call the backend.
	newDispenser() *dispenser
	// awaitReplicas waits briefly for connections that have only just been lost.
	awaitReplicas(ctx context.Context)
	// recentBatch returns a batch that has been executed. It asks no other server, so that a write with a key takes no
	// more round trips than one without.
	recentBatch(ctx context.Context) (uint64, error)
	// prospects returns a number such that a client has used neither it nor any higher one, and whether the cluster is
	// likely to refuse the client's requests. It is cheaper than a look-up.
	prospects(ctx context.Context, client string) (unused uint64, refused bool)

	// submitGroup is like Backend.Submit, but reports the decision as a gRPC status, or nil.
	submitGroup(g request.GroupView, src consensus.Source, decided func(refusal error)) consensus.Reason
	// offerGroup is like submitGroup for a session stream, which hears only of refusals.
	offerGroup(ctx context.Context, g request.GroupView, src consensus.Source, refuse func(coreRefusal)) consensus.Reason
	// accept passes a request on, without waiting for its execution.
	accept(ctx context.Context, o *order) error
}

// settling finds out what has become of a request.
type settling interface {
	// isSettled reports whether a refusal proves that the request has never been executed.
	isSettled(o *order, refusal *request.Result) bool
	// anyOutcome returns the confirmed outcome of a number under any session.
	anyOutcome(ctx context.Context, client string, number uint64) (agreement, error)
	// operationIn returns the operation that batch n has executed under the number of an inquiry.
	operationIn(ctx context.Context, q *inquiry, n uint64) ([]byte, error)
	// fetchResult replaces the tombstone of an execution with the result, if that can still be had. client is the
	// request's id.
	fetchResult(ctx context.Context, client string, e *executedWrite) error
	// agreeing returns the replicas that a response names as having agreed on an outcome.
	agreeing(a *agreement) []uint32
}

// reading answers reads and followers.
type reading interface {
	// readQuorum returns the result that a quorum gives without ordering and without knowing the caller, or
	// errNoAgreement.
	readQuorum(ctx context.Context, op []byte) ([]byte, error)
	// askForFollower answers a question on behalf of a stream's caller, whose rights the stream checks.
	askForFollower(ctx context.Context, q *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error)
	// resume passes the selected part of a feed to send, from a cursor on.
	resume(ctx context.Context, part feed.Selection, from feed.Cursor, send func(*feed.Page) error) error
}

// proving gets answers and receipts signed.
type proving interface {
	// canProve reports whether the server can get answers signed.
	canProve() bool
	// proveQuestion answers a question of Prove whose size has been checked.
	proveQuestion(ctx context.Context, q *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error)
	// relays reports whether the server passes a request on as its caller has signed it, although it has a key of its own.
	relays(in *pbftv1.SubmitRequest) bool
	// submitProved orders a request that has an identity, and adds the receipt.
	submitProved(ctx context.Context, in *pbftv1.SubmitRequest) (*pbftv1.SubmitResponse, error)
	// proveReceipt answers q, which asks for the receipt of an executed request. It may add the signed outcome to out.
	proveReceipt(
		ctx context.Context, q *pbftv1.ProveRequest, in *pbftv1.SubmitRequest, out *pbftv1.SubmitResponse,
	) (*pbftv1.ProveResponse, error)
	// proveGroup orders the group of a call of SubmitGroup, whose form has been checked, and proves its results.
	proveGroup(
		ctx context.Context, in *pbftv1.SubmitGroupRequest, group *request.GroupView,
	) (*pbftv1.SubmitGroupResponse, error)
}

// serving concerns the port itself.
type serving interface {
	// checkServed returns an error unless the server has the named data, which only a replica keeps.
	checkServed(what string) error
	// indexPage returns the page at the root.
	indexPage() indexPage

	// door returns what stands between the server and its callers.
	door() frontDoor
	// dismisser returns what sends callers away while the server is cut off from the cluster, or nil.
	dismisser() *ingress.Dismisser
	// sendsAway reports whether callers should take their next requests to another server.
	sendsAway() bool

	// limitCalls has the calls in progress end in time for a stop that must be over when ctx ends.
	limitCalls(ctx context.Context) (cancel func())
	// finishOrders waits for the requests that would be lost in a stop, and until delivered reports that their results
	// have been sent. It gives up when ctx ends or endCalls is called.
	finishOrders(ctx context.Context, delivered func() bool)
}
