package gateway

import (
	"context"
	"time"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/net/ingress"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

// A Feed is a backend that can be followed.
type Feed interface {
	// Follow passes consecutive pages to send, starting at from, until send fails or ctx ends. It returns the cause.
	Follow(ctx context.Context, kind feed.Kind, from feed.Position, send func(*feed.Page) error) error
}

// A Replica is a backend that is a member of the cluster.
type Replica interface {
	Feed
	Archive
	Auditor
	SpaceLister
	ProgramFinder

	// Linked returns an error until the replica has once been linked to every other voter, with all of them voting, and
	// has then had all the history that it can fetch.
	Linked() error
	// RetryAfter returns how long it will take until the replica's queue has room again.
	RetryAfter() time.Duration
	// RoundTrip returns how long a quorum takes to answer, or 0 if that is unknown.
	RoundTrip() time.Duration
	// CatchUp waits until the replica has executed every batch that it has prepared so far.
	CatchUp(ctx context.Context) error

	// AnswerQuery is like AnswerReads for a single read, but tells the application who is reading, and can answer as of a
	// given batch. The answer has the result, never just its digest.
	AnswerQuery(caller string, q wire.ReadQuery, answer func(wire.ReadAnswer))
	// IDsFrom returns up to limit of the ids that belong to the same name as first, starting at first. It also returns
	// the version of the rules in force.
	IDsFrom(ctx context.Context, first string, limit int) (ids []string, rulesVersion uint64, err error)
	// ServiceIDs returns the ids among which the processes of a name spread out.
	ServiceIDs(ctx context.Context, name string) (clienttable.ServiceIDs, error)
	// Proofs returns a page of the proofs of the epochs after the given one, and reports whether more follow.
	Proofs(after uint64) (proofs [][]byte, more bool)
	// Trace returns parts of the replica's record of when it sent and received messages.
	Trace(ctx context.Context, in *pbftv1.GetTraceRequest) (*pbftv1.GetTraceResponse, error)

	// Proposals returns the administrators' proposals, sorted by serial. It includes those that have taken effect only if
	// enacted is set.
	Proposals(ctx context.Context, enacted bool) ([]request.Proposal, error)
	// DescribeNames returns what the state holds about each of the clients' names.
	DescribeNames(ctx context.Context, names []string) ([]execution.NameInfo, error)
	// Rehearse checks an administrative operation without executing it.
	Rehearse(ctx context.Context, op *request.ConfigOp, signer request.Key) (execution.Rehearsal, error)

	// Exhibits returns the evidence against other replicas.
	Exhibits() ([]*pbftv1.Exhibit, error)
	// KeepExhibit verifies an exhibit from a client, and keeps it. The error is a gRPC status.
	KeepExhibit(x *pbftv1.Exhibit) error

	// Primary returns the replica's view and the index of its primary.
	Primary(ctx context.Context) (view uint64, primary int, err error)
	// CanHandOver returns why the replica cannot give up the view now, or nil.
	CanHandOver(view uint64) error
	// HandOver gives up the view if the replica is still its primary, and waits for a later view.
	HandOver(ctx context.Context, view uint64) (next uint64, primary int, err error)
	// Accuse answers ClusterService.Accuse for the replica's operator.
	Accuse(ctx context.Context, in *pbftv1.AccuseRequest) (*pbftv1.AccuseResponse, error)
	// Found answers ClusterService.Found for a caller whose key may give that order.
	Found(ctx context.Context, in *pbftv1.FoundRequest, by crypto.PublicKey) (*pbftv1.FoundResponse, error)
}

// A StandIn is a backend that is not a replica, but passes requests on to a cluster.
type StandIn interface {
	Feed
	Resumer

	// AwaitReplicas waits briefly for connections that have only just been lost, or until ctx ends.
	AwaitReplicas(ctx context.Context)
	// Stopping reports whether the stand-in has been told to stop. It goes on serving for a while.
	Stopping() bool
	// Dismisser returns what sends the stand-in's callers away while it is cut off from the cluster.
	Dismisser() *ingress.Dismisser
	// Busy reports whether any forwarded request is in progress, and may still get its outcome.
	Busy() bool
	// Unserved returns the gRPC status for something that only a replica can provide.
	Unserved(what string) error
	// ClientID returns the id under which the cluster knows a client of the stand-in.
	ClientID(client string) string
	// CallerID is the inverse of ClientID. It returns the id of another stand-in or program unchanged.
	CallerID(id string) string
	// RecentBatch returns a batch that f+1 replicas have confirmed since the last seal, or 0. It asks nobody.
	RecentBatch() uint64
	// Consult waits until a quorum has answered. Its error is a gRPC status, or the context's.
	Consult(ctx context.Context) error
	// Rules returns the version of the rules that is in force, and the epoch, as far as a quorum has confirmed them.
	Rules() (version, epoch uint64)
	// Application returns the name of the application that the replicas have confirmed, or "". It asks nobody.
	Application() string
	// TryRead returns the result of a read, unless it has to be ordered or ctx ends first.
	TryRead(ctx context.Context, op []byte) (result []byte, ok bool)
	// OpenCounter returns a client id for the requests of callers that name none.
	OpenCounter(ctx context.Context) (Counter, error)
	// Prospects returns a client's next number, and whether the cluster is likely to refuse its requests. It returns
	// zero values if the replicas do not answer promptly.
	Prospects(ctx context.Context, client string) (next uint64, refused bool)
	// Relay returns the cluster's proof for a question, or a gRPC status. If submit is not nil, it is a signed request to
	// pass on, and q asks for its receipt.
	Relay(ctx context.Context, q *pbftv1.ProveRequest, submit *pbftv1.SubmitRequest) (*pbftv1.ProveResponse, error)
	// RelayGroup is like Relay for the group in a call of SubmitGroup.
	RelayGroup(
		ctx context.Context, in *pbftv1.SubmitGroupRequest, group *request.GroupView,
	) (*pbftv1.SubmitGroupResponse, error)
	// Forward is like Submit, but can also report the cluster's refusal, as a gRPC status.
	Forward(g request.GroupView, decided func(refusal error)) consensus.Reason
}
