package gateway

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

const (
	// maxRetry bounds the exponential backoff of queries to all replicas.
	maxRetry = 8 * time.Second
	// takenRetry is how long the other replicas get to execute a batch that has taken a caller's number here.
	takenRetry = 5 * time.Millisecond
	// maxPostponements is how often the first query to all replicas may be put off by another firstRetry, so that busy
	// callers cannot keep the backups from learning that the primary ignores somebody else.
	maxPostponements = 3
)

// firstRetry returns how long a caller's request may take before all replicas are asked. A request that enters at a
// backup needs two and a half round trips even if nothing is lost.
func (s *Server) firstRetry() time.Duration {
	return max(s.config().ClientRetry, 4*s.backend.RoundTrip())
}

// overloadPause returns how long a caller should wait after a refusal for overload.
func (s *Server) overloadPause() time.Duration {
	return max(s.backend.RetryAfter(), api.MinOverloadPause)
}

// order is one request of a unary or JSON caller.
type order struct {
	group  request.GroupView
	client string
	named  uint64 // named is the session that the caller named, or 0.
	number uint64
	op     []byte
	since  uint64 // since is a batch that precedes the request, or 0.
	known  uint64 // known is the batch as of which the client's rights were checked.

	// settlesItself is set if the caller verifies proofs, and will ask for the signed outcome if its number is closed. It
	// knows when it signed the request, so that takes a shorter search of the history.
	settlesItself bool
}

// newOrder encodes and authenticates the write's group, under the identity in id. If key is not nil, it is the header
// of an attempt. The group's origin is this replica, so that the others send their replies here.
func (c *writeCall) newOrder(ctx context.Context, id *pbftv1.SubmitRequest, key []byte) (*order, error) {
	r := c.request
	r.Number = id.GetNumber()
	r.Key = key

	group := request.Group{
		Client: id.GetClient(), Session: request.SignedSession(c.cluster, id.GetSession(), r.Op),
		Requests: []request.Request{r}, Signature: id.GetSignature(), Origin: uint16(c.index + 1),
	}
	view, err := request.ParseGroup(group.Append(nil))
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}

	o := &order{group: view, client: id.GetClient(), named: id.GetSession(), number: r.Number, op: r.Op}
	if o.named != 0 { // Without a session, an earlier program may have sent the same request at any time.
		o.since = id.GetSince()
	}
	o.settlesItself = id.GetProve() && o.named != 0 && c.auth != nil

	if err := c.authenticate(ctx, o); err != nil {
		return nil, err
	}
	return o, c.port.CheckEncoding(c.w.Names.Op, &r)
}

// authenticate checks the rights and the signature of an order, and that the server is ready for it. It sets o.known.
func (s *Server) authenticate(ctx context.Context, o *order) (err error) {
	o.known, err = s.checkSigner(ctx, &o.group)
	if err != nil {
		return err
	}

	// The signature is the expensive check, so it is made only for a key that may submit this request.
	if err := s.verify(ctx, []request.GroupView{o.group}); err != nil {
		return status.Error(codes.Unauthenticated, err.Error())
	}

	// Nothing has been submitted yet, so a refusal still tells the caller for certain that this call had no effect.
	if err := s.backend.Accepts(); RefusesGroup(err, &o.group) {
		return api.NotReady(err)
	}

	// The request can now be charged to its signer, even if a stranger has brought it.
	if s.auth != nil {
		return s.port.SignedBy(ctx, s.holderOf(o.group.Signer()).name)
	}
	return nil
}

// admit submits an order to the core and waits for its decision.
func (s *Server) admit(ctx context.Context, o *order) error {
	if err := s.port.CheckLeap(ctx, o.client, o.number, o.op); err != nil {
		return err
	}

	// The decision is delivered on the replica's event loop, which must not block even if the caller has left.
	decided := make(chan consensus.Reason, 1)

	// The caller talks to this replica only. If the request was executed before, all replicas send their replies
	// again, provided that it names an origin to send them to.
	src := consensus.Source{Alone: true, JSON: o.group.Origin != 0, Known: o.known}
	reason := s.backend.Submit(o.group, src, func(r consensus.Reason) { decided <- r })
	if reason != consensus.OK {
		return s.refusalFor(reason).err()
	}

	// The group is queued, and may be ordered even if the caller stops waiting. Giving up leaves its outcome unknown.
	select {
	case reason := <-decided:
		if reason != consensus.OK {
			return s.refusalFor(reason).err()
		}
		s.signing.askEarly(ctx, o)
		return nil
	case <-ctx.Done():
		return api.Unknown(ctx.Err(), o.client, o.number)
	case <-s.port.Stopping().Done():
		return api.Unknown(api.ErrStopping, o.client, o.number)
	}
}

// submit orders a request and waits until f+1 replicas agree on its outcome.
func (s *Server) submit(ctx context.Context, o *order) (agreement, error) {
	agreed, err := s.awaitOutcome(ctx, o)
	if err == nil && agreed.result.Status != request.StatusOK {
		return s.settle(ctx, o, &agreed.result)
	}
	return agreed, err
}

// awaitOutcome is like submit, but does not look behind the outcomes REJECTED and EXPIRED.
func (s *Server) awaitOutcome(ctx context.Context, o *order) (agreement, error) {
	waiting, cancel := api.WithWait(ctx)
	defer cancel()
	refund := s.offerRefund(waiting, o)

	// If the replies are late, the primary may be ignoring the request, or they may have been lost. Relaying makes every
	// replica start a timer for the request, and fetching makes those that have executed it reply again.
	begin := func() error { return s.admit(waiting, o) }
	askAll := func() {
		s.backend.RelayAll(o.group)
		s.backend.FetchReplies(o.client, o.group.Session, o.number)
	}
	agreed, err := s.collect(waiting, waitKey{client: o.client, number: o.number}, o.group.Session, begin, askAll)
	refund(&agreed.result)
	return agreed, err
}

var errTooManyWaiters = api.Later(codes.ResourceExhausted, time.Second,
	"too many callers are waiting for outcomes; the limits are %d in total and %d for one request",
	maxWaiters, maxSameWaiters)

// collect calls begin and then awaits f+1 matching outcomes of a request. Session 0 denotes a query, for which any
// session matches and NOT_EXECUTED counts as an answer.
func (s *Server) collect(ctx context.Context, key waitKey, session uint64,
	begin func() error, ask func()) (agreement, error) {
	// The waiter is registered before begin, so that no fast reply is missed.
	waiter, ok := s.collector.wait(key.client, session, key.number, session == 0)
	if !ok {
		return agreement{}, errTooManyWaiters
	}
	defer s.collector.leave(waiter)

	if err := begin(); err != nil {
		return agreement{}, err
	}
	return s.await(ctx, waiter, ask)
}

// await returns a waiter's answer. If that has not arrived after firstRetry, it calls ask as soon as the collector
// allows, and repeats that with exponential backoff.
func (s *Server) await(ctx context.Context, waiter *waiter, ask func()) (agreement, error) {
	key := waiter.key
	delay := s.firstRetry()
	retry := time.NewTimer(delay)
	pauses := wait.Backoff{First: 2 * delay, Max: maxRetry}
	defer retry.Stop()

	postponements := maxPostponements
	for {
		select {
		case a := <-waiter.done:
			return a, nil
		case <-waiter.taken:
			// Another session has used the number, so no replica will reply unless it is asked. There is no point in
			// waiting any longer than the others need to execute that batch.
			pauses = wait.Backoff{First: takenRetry + s.backend.RoundTrip(), Max: maxRetry}
			postponements = 0
			retry.Reset(takenRetry)
		case <-retry.C:
			if postponements > 0 && !s.collector.mayAskAll(waiter) {
				postponements--
				retry.Reset(delay)
				continue
			}

			postponements = 0
			ask()
			retry.Reset(pauses.Next())
		case <-ctx.Done():
			return agreement{}, api.Unknown(ctx.Err(), key.client, key.number)
		case <-s.port.Stopping().Done():
			return agreement{}, api.Unknown(api.ErrStopping, key.client, key.number)
		}
	}
}

// RefusesGroup reports whether err, a backend's reason for not accepting requests, applies to g.
func RefusesGroup(err error, g *request.GroupView) bool {
	if err == nil {
		return false
	}

	var r request.Request
	for cursor := g.Cursor(); cursor.Next(&r); {
		if api.RefusesKind(err, r.Kind) {
			return true
		}
	}
	return g.Count == 0
}
