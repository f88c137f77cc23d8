package gateway

import (
	"context"
	"math"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/net/ingress"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

const (
	// defaultWait is how long a call without a deadline waits for f+1 replies. It is longer than a view change takes.
	defaultWait = 10 * time.Second
	// maxWait bounds the deadlines that callers set.
	maxWait = 60 * time.Second
	// maxRetry bounds the exponential backoff of queries to all replicas.
	maxRetry = 8 * time.Second
	// takenRetry is how long the other replicas get to execute a batch that has taken a caller's number here.
	takenRetry = 5 * time.Millisecond
	// maxPostponements is how often the first query to all replicas may be put off by another firstRetry, so that busy
	// callers cannot keep the backups from learning that the primary ignores somebody else.
	maxPostponements = 3
)

// minOverloadPause is the shortest time that a caller is asked to wait after a refusal for overload.
const minOverloadPause = 200 * time.Millisecond

// firstRetry returns how long a caller's request may take before all replicas are asked. A request that enters at a
// backup needs two and a half round trips even if nothing is lost.
func (s *Server) firstRetry() time.Duration {
	return max(s.config().ClientRetry, 4*s.backend.RoundTrip())
}

// overloadPause returns how long a caller should wait after a refusal for overload.
func (s *Server) overloadPause() time.Duration { return max(s.backend.RetryAfter(), minOverloadPause) }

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

// fieldNames holds the names that an API uses for the fields of a request, for use in errors.
type fieldNames struct{ number, op, replyURL, clientTime string }

// newOrder validates a request and encodes its group. The group's origin is this replica,
// so that the others send their replies here.
func (s *Server) newOrder(ctx context.Context, in *pbftv1.SubmitRequest, names fieldNames) (*order, error) {
	return s.newKeyedOrder(ctx, in, names, nil, 0)
}

// newKeyedOrder is like newOrder. If key is not nil, it is the header of an attempt. If session is not 0, the request
// is ordered under it, and not under one that is derived from the operation.
func (s *Server) newKeyedOrder(
	ctx context.Context, in *pbftv1.SubmitRequest, names fieldNames, key []byte, session uint64,
) (*order, error) {
	req, err := s.checkSubmit(in, names)
	if err != nil {
		return nil, err
	}
	req.Key = key

	if session == 0 {
		session = request.SignedSession(s.cluster, in.GetSession(), req.Op)
	}
	group := request.Group{
		Client: in.GetClient(), Session: session,
		Requests: []request.Request{req}, Signature: in.GetSignature(), Origin: uint16(s.index + 1),
	}
	view, err := request.ParseGroup(group.Append(nil))
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}

	o := &order{group: view, client: in.GetClient(), named: in.GetSession(), number: req.Number, op: req.Op}
	if o.named != 0 { // Without a session, an earlier program may have sent the same request at any time.
		o.since = in.GetSince()
	}
	o.settlesItself = in.GetProve() && o.named != 0 && s.auth != nil

	if err := s.authenticate(ctx, o); err != nil {
		return nil, err
	}

	// This check must follow the one above, because a proxy that is not ready may have another cluster's file.
	if err := s.checkEncoding(names.op, &req); err != nil {
		return nil, err
	}
	return o, nil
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
	s.role.awaitReplicas(ctx)
	if err := s.backend.Accepts(); RefusesGroup(err, &o.group) {
		return errNotReady(err)
	}
	return nil
}

// checkSubmit validates the fields of a request.
func (s *Server) checkSubmit(in *pbftv1.SubmitRequest, names fieldNames) (r request.Request, err error) {
	r = request.Request{
		Number: in.GetNumber(), Kind: request.KindOperation, Op: in.GetOp(),
		ClientTime: request.NoClientTime, ReplyURL: []byte(in.GetReplyUrl()),
	}

	if err := request.CheckClient(in.GetClient()); err != nil {
		return r, invalid("client", "%v", err)
	}
	if s.auth == nil && message.Reserved(s.role.idInCluster(in.GetClient())) {
		return r, invalid("client", "%q is reserved for the cluster's own requests; choose another client id", in.GetClient())
	}
	if err := checkNumber(names.number, r.Number); err != nil {
		return r, err
	}

	if s.auth != nil && in.GetKind() == pbftv1.RequestKind_REQUEST_KIND_CONFIG {
		r.Kind = request.KindConfig
	} else if err := s.checkKind("kind", in.GetKind()); err != nil {
		return r, err
	}
	if in.GetKind() == pbftv1.RequestKind_REQUEST_KIND_READ {
		r.Kind = request.KindRead
	}

	if err := s.checkOp(names.op, len(r.Op)); err != nil {
		return r, err
	}
	if n := len(in.GetSignature()); s.auth == nil && n != 0 && n != crypto.SignatureSize {
		return r, invalid("signature", "has %d bytes, but must be absent or have %d", n, crypto.SignatureSize)
	}

	if in.ClientTime != nil {
		t := in.GetClientTime()
		if math.IsNaN(t) || math.IsInf(t, 0) { // A JSON reply could not echo such a value.
			return r, invalid(names.clientTime, "%v cannot be represented in JSON", t)
		}
		r.ClientTime = math.Float64bits(t)
	}
	if len(r.ReplyURL) > 0 {
		_, err = s.hosts.parse(names.replyURL, in.GetReplyUrl())
	}
	return r, err
}

func checkNumber(field string, n uint64) error {
	if n > request.MaxNumber {
		return invalid(field, "%d is too large; it must be between 0 and %d", n, uint64(request.MaxNumber))
	}
	return nil
}

func (s *Server) checkKind(field string, k pbftv1.RequestKind) error {
	switch k {
	case pbftv1.RequestKind_REQUEST_KIND_UNSPECIFIED, pbftv1.RequestKind_REQUEST_KIND_OPERATION:
		return nil
	case pbftv1.RequestKind_REQUEST_KIND_READ:
		if !s.ordersReads() {
			return violation(codes.Unimplemented, field, rules.ErrNoOrderedReads.Error())
		}
		return nil
	case pbftv1.RequestKind_REQUEST_KIND_CONFIG, pbftv1.RequestKind_REQUEST_KIND_REJOIN,
		pbftv1.RequestKind_REQUEST_KIND_KEYED:
		return violation(codes.Unimplemented, field, k.String()+" is not supported; use REQUEST_KIND_OPERATION")
	}
	return invalid(field, "%d is unknown; use REQUEST_KIND_OPERATION", int32(k))
}

func (s *Server) checkOp(field string, size int) error {
	if most := s.config().MaxOperationBytes(); size > most {
		return invalid(field, "has %d bytes, but the limit is %d", size, most)
	}
	return nil
}

// checkEncoding refuses text in a cluster that runs etcd. That application would ignore it, and say so only in a binary
// result, which the sender would take for success.
func (s *Server) checkEncoding(field string, r *request.Request) error {
	forService := r.Retires() || idempotency.ConcernsRetention(r)
	forApplication := (r.Kind == request.KindOperation || r.Kind == request.KindRead) && !forService
	if s.config().StateMachine != "etcd" || !forApplication || op.KindOf(r.Op) != 0 {
		return nil
	}
	return invalid(field, `is not an operation of the application etcd, which this cluster runs; `+
		`use "pbft put", or etcdctl (see docs/etcd.md)`)
}

// admit submits an order to the core and waits for its decision.
func (s *Server) admit(ctx context.Context, o *order) error {
	if err := s.checkLeap(ctx, o.client, o.number, o.op); err != nil {
		return err
	}

	// The decision is delivered on the replica's event loop, which must not block even if the caller has left.
	decided := make(chan error, 1)

	// The caller talks to this replica only. If the request was executed before, all replicas send their replies
	// again, provided that it names an origin to send them to.
	src := consensus.Source{Alone: true, JSON: o.group.Origin != 0, Known: o.known}
	reason := s.role.submitGroup(o.group, src, func(refusal error) { decided <- refusal })
	if reason != consensus.OK {
		return s.refusalFor(reason).err()
	}

	// The group is queued, and may be ordered even if the caller stops waiting. Giving up leaves its outcome unknown.
	select {
	case err := <-decided:
		if err == nil {
			s.signing.askEarly(ctx, o)
		}
		return err
	case <-ctx.Done():
		return errUnknown(ingress.DismissalReason(ctx), o.client, o.number)
	case <-s.stopping:
		return errUnknown(errStopping, o.client, o.number)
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
	s.noteOrder(ctx, o)
	waiting, cancel := withWait(ctx)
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

var errTooManyWaiters = later(codes.ResourceExhausted, time.Second,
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
			return agreement{}, errUnknown(ingress.DismissalReason(ctx), key.client, key.number)
		case <-s.stopping:
			return agreement{}, errUnknown(errStopping, key.client, key.number)
		}
	}
}

// withWait limits how long a call may wait. A call with a deadline waits at most maxWait, and a call without one waits
// defaultWait.
func withWait(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, maxWait)
	}
	return context.WithTimeout(ctx, defaultWait)
}
