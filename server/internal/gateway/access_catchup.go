package gateway

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// A grant is confirmed once f+1 replicas have executed it, and this replica may not be among them. A refusal for lack
// of rights is final, so the replica makes sure that its state is current before it refuses.

const (
	// maxRechecks bounds the number of refusals that are waiting for the replica to catch up. Further callers get
	// UNAVAILABLE.
	maxRechecks = 256

	// maxWaitingQueries bounds the number of one stream's queries that wait in the background for the replica to catch up.
	// Further queries block the stream.
	maxWaitingQueries = 16

	// maxPeerRounds is how many times per second callers without rights can make the replica query its peers.
	maxPeerRounds = 50

	// peerRoundTimeout bounds the wait for the peers' answers.
	peerRoundTimeout = time.Second
)

// A catchUpLimit keeps callers without rights from making the replica wait, or query its peers, too often.
type catchUpLimit struct {
	waiting    atomic.Int32  // waiting is the number of refusals that are waiting for the replica to catch up.
	peerRounds *rate.Limiter // peerRounds limits how often the peers are queried.
}

// recheck runs a check of rights and returns its result. If the check fails, recheck catches up with the cluster and
// runs it again. If it cannot catch up, it returns UNAVAILABLE.
func (s *Server) recheck(ctx context.Context, check func() error) error {
	err := check()
	if err == nil {
		return nil
	}

	if lag := s.catchUp(ctx, true); lag != nil {
		return lag
	}
	return check()
}

// recheckCaller is like recheck, for the rights of the caller's key. It does not catch up if the caller has no key,
// because no grant could change the result.
func (s *Server) recheckCaller(ctx context.Context, check func() error) error {
	if callerOf(ctx) == nil {
		return check()
	}
	return s.recheck(ctx, check)
}

// catchUp waits until the replica's record of rights is current. Set askPeers if the caller relies on this replica's
// answer alone, because the messages about the latest batches may still be on their way here.
func (s *Server) catchUp(ctx context.Context, askPeers bool) error {
	defer s.catchUps.waiting.Add(-1)
	if s.catchUps.waiting.Add(1) > maxRechecks {
		return api.Later(codes.Unavailable, time.Second,
			"%d callers without rights are already waiting at this replica; try again later", maxRechecks)
	}

	// The backend waits only for the batches that it has prepared, so the votes for the latest ones must arrive first.
	refusal := s.backend.Accepts()
	takesPart := refusal == nil || api.IsLowDisk(refusal)
	if askPeers && takesPart && s.catchUps.peerRounds.Allow() {
		// Any query will do. A peer answers only after it has sent its votes for the batches that it has executed.
		round, cancel := context.WithTimeout(ctx, peerRoundTimeout)
		_, _ = s.anyOutcome(round, request.AdminClient, rand.N[uint64](request.MaxNumber))
		cancel()
	}

	if err := s.backend.CatchUp(ctx); err != nil {
		return api.Later(codes.Unavailable, time.Second,
			"the replica does not know of this right, but cannot tell whether it was granted recently: %v", err)
	}
	return nil
}

// authorize is like recheck for a stream, whose client compares the refusals of a quorum. It catches up at most once
// per message. If it returns an error, it also returns the refusal reason to send.
func (t *stream) authorize(check func() error) (pbftv1.RefusalReason, error) {
	ctx := t.g.Context()
	err := check()
	if err != nil && callerOf(ctx) != nil {
		if !t.caughtUp {
			t.lag = t.s.catchUp(ctx, false)
			t.caughtUp = true
		}
		err = t.lag
		if err == nil {
			err = check()
		}
	}

	// A replica that could not decide must not count among those that have refused the key.
	if status.Code(err) == codes.Unavailable {
		return pbftv1.RefusalReason_REFUSAL_REASON_NOT_READY, plain(err)
	}
	return pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED, err
}

// answerLater starts answering a query in the background if the replica must catch up first, and reports whether it
// did. Answering such a query inline would hold up the stream's requests for a round of agreement.
func (t *stream) answerLater(ctx context.Context, q wire.OutcomeQuery, client string) bool {
	if q.Session != 0 {
		return false
	}

	// The replica catches up only before it says that a number was not executed. A lookup under a specific session never
	// does so, and therefore shows whether the real one would have to wait.
	const someSession = 1
	_, _, result, err := t.s.backend.Lookup(ctx, client, someSession, q.Number)
	if err != nil || result.Status != request.StatusNotExecuted {
		return false
	}

	if t.waiting == nil {
		t.waiting = make(chan struct{}, maxWaitingQueries)
	}
	select {
	case t.waiting <- struct{}{}:
	default:
		return false
	}

	t.s.port.Go(func() {
		t.answer(ctx, &q, client)
		<-t.waiting
	})
	return true
}

// refresh catches up with the cluster, so that a list includes every change that has already been confirmed. A replica
// that cannot catch up still shows what it has.
func (s *Server) refresh(ctx context.Context) { _ = s.backend.CatchUp(ctx) }

// checkSigner is like checkSigned for a single call. It catches up before refusing, and its error is a gRPC status.
func (s *Server) checkSigner(ctx context.Context, g *request.GroupView) (known uint64, err error) {
	err = s.recheck(ctx, func() (err error) {
		known, err = s.checkSigned(ctx, g)
		if err != nil && status.Code(err) != codes.Unavailable {
			return status.Error(codes.Unauthenticated, err.Error())
		}
		return err
	})
	return known, err
}
