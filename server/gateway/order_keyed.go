package gateway

import (
	"cmp"
	"context"
	"math"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file orders the requests that have an idempotency key. The key makes every further attempt safe, so the server
// need not find out what has become of one that has lost its number, unless the caller has chosen that number.

// These are the reasons in the ErrorInfo of a refusal.
const (
	reasonKeyReused = "IDEMPOTENCY_KEY_REUSED"
	reasonKeysFull  = phrase.KeysFull
)

// A keyedCall is a call that has an idempotency key.
type keyedCall struct {
	*Server
	in     *pbftv1.SubmitRequest
	names  fieldNames
	key    string
	digest idempotency.Digest
}

// A keyedOutcome describes the request that has executed a key's operation.
type keyedOutcome struct {
	agreement
	client    string // client is the request's id in the cluster.
	named     uint64 // named is the session that the request named, or 0 if that is unknown.
	beginning []byte
	repeated  bool
	recorded  bool // recorded is set if the outcome comes from the key's record.
	settled   bool // settled is set if the outcome was looked up, so that no replica posts a reply.
}

// writeOf judges the execution of a key's operation.
func (s *Server) writeOf(op []byte, o *keyedOutcome) *executedWrite {
	e := &executedWrite{result: o.result, beginning: o.beginning, repeated: o.repeated}
	s.judge(op, e)
	return e
}

// orderKeyed executes the operation of a request unless an earlier call with the key has done so.
func (s *Server) orderKeyed(
	ctx context.Context, in *pbftv1.SubmitRequest, names fieldNames, key string,
) (*keyedOutcome, error) {
	c := keyedCall{Server: s, in: in, names: names, key: key, digest: idempotency.DigestOf(key)}
	if kind := in.GetKind(); kind > pbftv1.RequestKind_REQUEST_KIND_OPERATION {
		return nil, invalid("kind", "is %v, but only REQUEST_KIND_OPERATION can have an idempotency key", kind)
	}

	ctx, cancel := withHeadStart(ctx)
	defer cancel()

	out, err := c.order(ctx)
	if err != nil {
		return nil, err
	}

	// This comes last, because the call may make further attempts, of which none executes anything.
	defer s.role.door().NoteWrite(ctx, out.client, out.result.Number, out.repeated)

	// A caller that asks for a proof also asks about the key itself.
	if out.result.Tombstone && !out.recorded && !in.GetProve() {
		return c.recall(ctx, out)
	}
	return out, nil
}

// order makes attempts until one is decided.
func (c *keyedCall) order(ctx context.Context) (*keyedOutcome, error) {
	switch hasNumber := c.in.GetClient() != ""; {
	case hasNumber && c.auth != nil:
		return c.underSignedNumber(ctx)
	case hasNumber:
		return c.underUnsignedNumber(ctx)
	}

	if err := c.checkUnnumbered(ctx, c.in, c.names); err != nil {
		return nil, err
	}
	return c.underAutomaticNumbers(ctx, false)
}

// recall completes the outcome of an attempt whose result the client table has dropped. The key's record has kept all
// of a short result, and the beginning of a long one.
func (c *keyedCall) recall(ctx context.Context, out *keyedOutcome) (*keyedOutcome, error) {
	first, err := c.findKey(ctx)
	if err != nil {
		return nil, errNotFetched(err)
	}

	if first != nil && first.result.N == out.result.N && first.client == out.client {
		out.result = first.result
		out.beginning = first.beginning
	}
	return out, nil
}

// findKey returns the outcome that the replicas have under the key, or nil. It executes nothing.
func (c *keyedCall) findKey(ctx context.Context) (*keyedOutcome, error) {
	if c.auth == nil {
		return c.underAutomaticNumbers(ctx, true)
	}
	return c.lookUpKey(ctx)
}

// underAutomaticNumbers makes attempts until one is decided. If probe is set, they can only find out whether the key is
// known, and the result is nil if it is not.
func (c *keyedCall) underAutomaticNumbers(ctx context.Context, probe bool) (*keyedOutcome, error) {
	for sent := false; ; sent = true {
		out, verdict, err := c.attemptAutomatic(ctx, probe)
		switch {
		case err != nil && sent && status.Code(err) != codes.DeadlineExceeded:
			// The other codes would deny that an earlier attempt of this call may have been executed.
			return nil, status.Errorf(codes.DeadlineExceeded, "the outcome is unknown, so %s: %s",
				sendAgain, status.Convert(err).Message())
		case err != nil:
			return nil, err
		case out.result.Status == request.StatusOK:
			return out, nil
		case verdict.Code == idempotency.Stale && probe:
			return nil, nil
		case verdict.Code != 0 && verdict.Code != idempotency.Stale:
			return c.conclude(ctx, out, verdict)
		}
	}
}

// attemptAutomatic makes one attempt under an identity of the server's choice.
func (c *keyedCall) attemptAutomatic(ctx context.Context, probe bool) (*keyedOutcome, idempotency.Verdict, error) {
	t, err := c.takeIdentity(ctx)
	if err != nil {
		return nil, idempotency.Verdict{}, err
	}

	in := &pbftv1.SubmitRequest{
		Client: t.client, Number: t.number, Session: cmp.Or(t.counter.Session, t.session),
		Op: c.in.GetOp(), ClientTime: c.in.ClientTime, ReplyUrl: c.in.GetReplyUrl(),
	}
	var out *keyedOutcome
	n, _, err := sendPatiently(ctx, func(ctx context.Context) (uint64, func() (uint64, error), error) {
		since, err := c.role.recentBatch(ctx)
		if err != nil {
			return 0, nil, err
		}
		if probe {
			since = math.MaxUint64 // No batch executes an attempt that claims to be from the future.
		}

		o, err := c.newAttempt(ctx, in, since, t.counter.Session)
		if err != nil {
			return 0, nil, err
		}
		out, err = c.attempt(ctx, o)
		return out.result.N, nil, err
	})
	if err != nil {
		t.end(0, err)
		return nil, idempotency.Verdict{}, err
	}

	verdict := idempotency.VerdictOf(&out.result)
	if out.result.Status != request.StatusOK && verdict.Code == 0 {
		t.end(0, status.Error(codes.AlreadyExists, "somebody else is using the id"))
		return out, verdict, nil
	}

	t.end(n, nil)
	c.recent.Note(n)
	return out, verdict, nil
}

// underSignedNumber orders a request that its caller has numbered and signed. The server cannot sign another, so this
// is the only attempt, and the caller must learn whether it is safe to sign a new one.
func (c *keyedCall) underSignedNumber(ctx context.Context) (*keyedOutcome, error) {
	o, err := c.newAttempt(ctx, c.in, c.in.GetSince(), 0)
	if err != nil {
		return nil, err
	}
	if err := c.signedBy(ctx, c.holderOf(o.group.Signer())); err != nil {
		return nil, err
	}

	executedBefore := c.wasExecuted(ctx, o)
	out, err := c.attempt(ctx, o)
	if err != nil {
		return nil, err
	}

	verdict := idempotency.VerdictOf(&out.result)
	switch {
	case out.result.Status == request.StatusOK:
		out.repeated = executedBefore
		return out, nil
	case verdict.Code == idempotency.Repeated, verdict.Code == idempotency.Reused:
		return c.conclude(ctx, out, verdict)
	}

	// This attempt has executed nothing, but another request with the key may have.
	if first, err := c.lookUpKey(ctx); first != nil || err != nil {
		return first, err
	}

	switch verdict.Code {
	case idempotency.Full:
		// The libraries look for the reason in the text, because that is all that a relay passes on.
		return nil, errKeysFull(phrase.KeysFull + ": " + verdict.Shortage.Explain() +
			"; this request has used up its number, so sign another with the same key")
	case idempotency.Stale:
		return nil, status.Errorf(codes.AlreadyExists, "request %d of client %q was not executed, and never will be: "+
			"it was signed too long ago; sign another with the same idempotency key", o.number, o.client)
	default:
	}

	// There is no verdict, so the number was used or closed. settle fails unless this very request was executed under it.
	if out.agreement, err = c.settle(ctx, o, &out.result); err != nil {
		return nil, err
	}
	out.repeated = true
	out.settled = true
	return out, nil
}

// underUnsignedNumber orders a request that its caller has numbered, but not signed. If the number is spent without
// executing anything, the server goes on under numbers of its own.
func (c *keyedCall) underUnsignedNumber(ctx context.Context) (*keyedOutcome, error) {
	undated, err := c.newAttempt(ctx, c.in, c.in.GetSince(), 0)
	if err != nil {
		return nil, err
	}

	// This comes before the attempt is dated, because it also brings a proxy a new batch.
	executedBefore := c.wasExecuted(ctx, undated)
	o, err := c.newDatedAttempt(ctx, c.in)
	if err != nil {
		return nil, err
	}
	out, err := c.attempt(ctx, o)
	if err != nil {
		return nil, err
	}

	switch verdict := idempotency.VerdictOf(&out.result); {
	case out.result.Status == request.StatusOK && !executedBefore:
		return out, nil
	case verdict.Code == idempotency.Repeated, verdict.Code == idempotency.Reused:
		return c.conclude(ctx, out, verdict)
	case verdict.Code == idempotency.Full, verdict.Code == idempotency.Stale:
		return c.underAutomaticNumbers(ctx, false)
	}

	// The number was used or closed before this call. It may have executed the operation without this key, so no further
	// attempt is safe, and the server only looks for the key.
	if first, err := c.findKey(ctx); first != nil || err != nil {
		return first, err
	}

	// settle fails unless this very operation was executed under the number.
	if out.result.Status != request.StatusOK {
		if _, err := c.settle(ctx, o, &out.result); err != nil {
			return nil, err
		}
	}

	// A response would confirm a key that the replicas do not know, and would hide a new write that reuses the number.
	return nil, status.Errorf(codes.AlreadyExists, "request %d of client %q has already executed this operation, but "+
		"not under the idempotency key %q, or too long ago; if this is a new write, leave out the client and the "+
		"number, which a write with a key does not need", o.number, o.client, c.key)
}

// newAttempt validates a request, and encodes it with the key. session is as for newKeyedOrder.
func (c *keyedCall) newAttempt(ctx context.Context, in *pbftv1.SubmitRequest, since, session uint64) (*order, error) {
	header := idempotency.Header{Key: c.digest, Since: since}
	return c.newKeyedOrder(ctx, in, c.names, header.Bytes(), session)
}

// newDatedAttempt is like newAttempt, for a request that its caller has not signed.
func (c *keyedCall) newDatedAttempt(ctx context.Context, in *pbftv1.SubmitRequest) (*order, error) {
	since, err := c.role.recentBatch(ctx)
	if err != nil {
		return nil, err
	}
	return c.newAttempt(ctx, in, since, 0)
}

// attempt orders a request once. The outcome is never nil.
func (c *keyedCall) attempt(ctx context.Context, o *order) (*keyedOutcome, error) {
	agreed, err := c.awaitOutcome(ctx, o)
	return &keyedOutcome{agreement: agreed, client: c.role.idInCluster(o.client), named: o.named}, err
}

// errNotSent returns the error for a request that has failed before it was sent.
func errNotSent(ctx context.Context, err error) error {
	if code := status.Code(err); code == codes.Unauthenticated || code == codes.InvalidArgument || isVerbatim(err) {
		return err
	}

	reason := status.Convert(err).Message()
	if ctx.Err() != nil {
		reason = "the cluster is too busy, or too few replicas answer"
	}
	return later(codes.Unavailable, minOverloadPause, "the request was not sent, so it is safe to repeat: %s", reason)
}

// wasExecuted reports whether this very request is known to have been executed. Its stored outcome will not say so.
func (s *Server) wasExecuted(ctx context.Context, o *order) bool {
	if unused, _ := s.role.prospects(ctx, o.client); o.number >= unused {
		return false
	}

	_, _, result, err := s.backend.Lookup(ctx, o.client, o.group.Session, o.number)
	return err == nil && result.Status == request.StatusOK
}

// lookUpKey asks the replicas about the key of a request whose signature has been verified. The outcome is nil if they
// do not know it.
func (c *keyedCall) lookUpKey(ctx context.Context) (*keyedOutcome, error) {
	signer := c.in.GetSignature()[:len(request.Key{})]
	ctx = withKey(ctx, signer)
	question := idempotency.Question(idempotency.Scope(c.in.GetClient(), signer), c.digest)
	proof, err := c.proveFact(ctx, &pbftv1.ProveRequest{Subject: pbftv1.Subject_SUBJECT_KEY, Op: question})
	if err != nil {
		return nil, errUnknown(err, c.in.GetClient(), c.in.GetNumber())
	}

	first := idempotency.ParseRecord(proof.GetAnswer().GetResult())
	if first == nil {
		return nil, nil
	}
	return c.conclude(ctx, &keyedOutcome{}, first.Verdict(idempotency.DigestOfOp(c.in.GetOp())))
}

// conclude returns what a final verdict means for the caller.
func (c *keyedCall) conclude(ctx context.Context, out *keyedOutcome, v idempotency.Verdict) (*keyedOutcome, error) {
	switch v.Code {
	case idempotency.Reused:
		info := &errdetails.ErrorInfo{Reason: reasonKeyReused, Domain: "pbft"}
		return nil, withDetails(codes.FailedPrecondition, idempotency.ExplainReused(c.key), info)
	case idempotency.Full:
		return nil, errKeysFull(v.Shortage.Explain())
	default:
	}

	first := repeatOf(v.First)
	if err := c.role.fetchResult(ctx, v.First.Client, &first); err != nil {
		return nil, errNotFetched(err)
	}
	return &keyedOutcome{
		agreement: agreement{result: first.result, replicas: out.replicas},
		client:    v.First.Client, beginning: first.beginning, repeated: true, recorded: true,
	}, nil
}

// errNotFetched returns the error for a write that was executed, and whose result another call may yet get.
func errNotFetched(cause error) error {
	return status.Errorf(codes.DeadlineExceeded, "the operation has been executed, but its result could not be fetched, "+
		"so %s: %s", sendAgain, status.Convert(cause).Message())
}

// errKeysFull asks the caller to wait for the shortest time in which keys can expire.
func errKeysFull(text string) error {
	return withDetails(codes.ResourceExhausted, text,
		&errdetails.ErrorInfo{Reason: reasonKeysFull, Domain: "pbft"},
		&errdetails.RetryInfo{RetryDelay: durationpb.New(rules.MinKeyGrace)})
}
