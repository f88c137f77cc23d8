package gateway

import (
	"context"
	"fmt"
	"math"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/net/ingress"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// replicaRole is the role of a replica's gateway. Its longer methods are in the files of their subjects.
type replicaRole struct{ s *Server }

func (replicaRole) idInCluster(client string) string { return client }
func (replicaRole) asCaller(client string) string    { return client }

func (r replicaRole) rulesInForce() (version, epoch uint64) {
	return r.s.config().RulesVersion, r.s.backend.Info().Epoch
}

func (r replicaRole) application() string { return r.s.config().StateMachine }

func (replicaRole) learnRules(context.Context) error { return nil }

// replicaIDs is the number of automatic client ids that a replica uses in rotation.
const replicaIDs = 8

func (r replicaRole) newDispenser() *dispenser {
	d := newDispenser(r.s.config().ClientWindow)
	d.keyless = true // If clients have keys, a replica refuses the requests that would need an automatic identity.

	opened := 0
	d.open = func(ctx context.Context) (Counter, error) {
		client := fmt.Sprint(request.ReplicaStem(r.s.index), opened%replicaIDs)
		_, next, _, err := r.s.backend.ClientInfo(ctx, client)
		if err != nil {
			return Counter{}, err
		}

		opened++
		return Counter{Client: client, Next: next, Span: d.window / 2}, nil
	}
	return d
}

func (replicaRole) awaitReplicas(context.Context) {}

func (r replicaRole) recentBatch(ctx context.Context) (uint64, error) {
	if n, isRecent := r.s.recent.Batch(); isRecent {
		return n, nil
	}

	_, _, n, err := r.s.backend.ClientInfo(ctx, "")
	if err != nil {
		return 0, errNotSent(ctx, err)
	}

	r.s.recent.Note(n)
	return n, nil
}

// prospects always leaves the question to a look-up, which is just as cheap at a replica.
func (replicaRole) prospects(context.Context, string) (unused uint64, refused bool) {
	return math.MaxUint64, false
}

func (r replicaRole) submitGroup(g request.GroupView, src consensus.Source, decided func(error)) consensus.Reason {
	return r.s.backend.Submit(g, src, func(reason consensus.Reason) {
		if reason == consensus.OK {
			decided(nil)
			return
		}
		decided(r.s.refusalFor(reason).err())
	})
}

func (r replicaRole) offerGroup(
	_ context.Context, g request.GroupView, src consensus.Source, refuse func(coreRefusal),
) consensus.Reason {
	return r.s.backend.Submit(g, src, func(reason consensus.Reason) {
		if reason != consensus.OK {
			refuse(r.s.refusalFor(reason))
		}
	})
}

func (r replicaRole) accept(ctx context.Context, o *order) error { return r.s.admit(ctx, o) }

func (replicaRole) isSettled(*order, *request.Result) bool { return false }
func (replicaRole) agreeing(a *agreement) []uint32         { return a.replicas }

func (r replicaRole) canProve() bool { return r.s.signing.drafter != nil && r.s.config().Keyed() }

func (replicaRole) relays(*pbftv1.SubmitRequest) bool { return false }

func (r replicaRole) submitProved(ctx context.Context, in *pbftv1.SubmitRequest) (*pbftv1.SubmitResponse, error) {
	return api{Server: r.s}.submitWithReceipt(ctx, in)
}

func (replicaRole) checkServed(string) error { return nil }

func (replicaRole) door() frontDoor { return noDoor{} }

// dismisser returns nil, because clients choose among the replicas themselves.
func (replicaRole) dismisser() *ingress.Dismisser { return nil }
func (replicaRole) sendsAway() bool               { return false }

// limitCalls ends the calls at once, because the other replicas go on with their requests.
func (r replicaRole) limitCalls(context.Context) (cancel func()) {
	r.s.endCalls()
	return func() {}
}

func (replicaRole) finishOrders(context.Context, func() bool) {}
