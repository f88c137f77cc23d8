package gateway

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

// A completeBackend has every method that the gateway calls.
type completeBackend interface {
	Backend
	Replica
}

// setBackend is the only place that asks what kind of backend b is.
func (s *Server) setBackend(b Backend) {
	s.role = replicaRole{s: s}
	s.backend, s.hasReplica = b.(completeBackend)
	if s.hasReplica {
		return
	}

	if cluster, ok := b.(StandIn); ok {
		s.role = proxyRole{s: s, cluster: cluster, front: b.(doorKeeper)}
	}
	source, _ := b.(Feed)
	s.backend = adapter{Backend: b, feed: source, index: s.index}
}

var errNoReplica = status.Error(codes.Unimplemented, "this server is not a replica: ask the replicas themselves")

// An adapter completes a Backend that is not a replica. It uses the Backend's own methods where they suffice, and
// answers errNoReplica otherwise.
type adapter struct {
	Backend
	feed  Feed // feed is nil if the Backend cannot be followed.
	index int
}

func (a adapter) Follow(ctx context.Context, kind feed.Kind, from feed.Position, send func(*feed.Page) error) error {
	if a.feed == nil {
		return errNoReplica
	}
	return a.feed.Follow(ctx, kind, from, send)
}

// Linked succeeds, because only a replica has peers.
func (adapter) Linked() error { return nil }

func (a adapter) AnswerQuery(_ string, q wire.ReadQuery, answer func(wire.ReadAnswer)) {
	out := wire.ReadAnswer{Handle: q.Handle, ID: q.ID, Order: true}

	// A Backend has no way to answer as of a given batch.
	if q.Pinned {
		out.N = q.At
		out.Pinned = true
		answer(out)
		return
	}

	a.AnswerReads(a.index, "", [][]byte{q.Op}, func(_ int, epoch uint64, result []byte, ok bool) {
		out.Epoch = epoch
		out.Order = !ok
		if ok {
			out.Result = result
		}
		answer(out)
	})
}

func (adapter) RetryAfter() time.Duration      { return 0 }
func (adapter) RoundTrip() time.Duration       { return 0 }
func (adapter) CatchUp(context.Context) error  { return nil }
func (adapter) Proofs(uint64) ([][]byte, bool) { return nil, false }
func (adapter) DescribeNames(context.Context, []string) ([]execution.NameInfo, error) {
	return nil, nil
}

func (adapter) Primary(context.Context) (uint64, int, error)                { return 0, 0, errNoReplica }
func (adapter) CanHandOver(uint64) error                                    { return errNoReplica }
func (adapter) HandOver(context.Context, uint64) (uint64, int, error)       { return 0, 0, errNoReplica }
func (adapter) Proposals(context.Context, bool) ([]request.Proposal, error) { return nil, errNoReplica }

func (adapter) IDsFrom(context.Context, string, int) ([]string, uint64, error) {
	return nil, 0, errNoReplica
}

func (adapter) ServiceIDs(context.Context, string) (clienttable.ServiceIDs, error) {
	return clienttable.ServiceIDs{}, errNoReplica
}

func (adapter) Trace(context.Context, *pbftv1.GetTraceRequest) (*pbftv1.GetTraceResponse, error) {
	return nil, errNoReplica
}

func (adapter) Rehearse(context.Context, *request.ConfigOp, request.Key) (execution.Rehearsal, error) {
	return execution.Rehearsal{}, errNoReplica
}

func (adapter) Found(context.Context, *pbftv1.FoundRequest, crypto.PublicKey) (*pbftv1.FoundResponse, error) {
	return nil, errNoReplica
}

func (adapter) Accuse(context.Context, *pbftv1.AccuseRequest) (*pbftv1.AccuseResponse, error) {
	return nil, errNoReplica
}
