package gateway

import (
	"context"
	"math"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file orders the requests that have an idempotency key. The key makes every further attempt safe, so the server
// need not find out what has become of one that has lost its number, unless the caller has chosen that number.

// executeKeyed executes the operation of a write unless an earlier call with its key has done so.
func (c *writeCall) executeKeyed(ctx context.Context) (*api.Execution, error) {
	waiting, cancel := context.WithDeadline(ctx, api.Deadline(ctx, true))
	defer cancel()

	out, err := c.attemptUntilDecided(waiting)
	switch {
	case err != nil:
		return nil, err
	case c.w.GetProve(): // Such a caller also asks about the key itself, so it needs no recall.
		ctx, cancel := api.WithWait(ctx)
		defer cancel()
		return out, c.addReceipt(ctx, c.w.SubmitRequest, out)
	case out.Result.Tombstone && !c.recorded:
		return c.recall(waiting, out)
	}
	return out, nil
}

func (c *writeCall) attemptUntilDecided(ctx context.Context) (*api.Execution, error) {
	if c.auth != nil {
		return c.underSignedNumber(ctx)
	}

	if err := c.checkAccepts(); err != nil {
		return nil, err
	}
	if c.w.Unnamed {
		return c.underAutomaticNumbers(ctx, false)
	}
	return c.underUnsignedNumber(ctx)
}

// recall completes the outcome of an attempt whose result the client table has dropped. The key's record has kept all
// of a short result, and the beginning of a long one.
func (c *writeCall) recall(ctx context.Context, out *api.Execution) (*api.Execution, error) {
	first, err := c.findKey(ctx)
	if err != nil {
		return nil, errNotFetched(err)
	}

	if first != nil && first.Result.N == out.Result.N && first.Client == out.Client {
		out.Result = first.Result
		out.Beginning = first.Beginning
	}
	return out, nil
}

// findKey returns the outcome that the replicas have under the key, or nil. It executes nothing.
func (c *writeCall) findKey(ctx context.Context) (*api.Execution, error) {
	if c.auth == nil {
		return c.underAutomaticNumbers(ctx, true)
	}
	return c.lookUpKey(ctx)
}

// underAutomaticNumbers makes attempts until one is decided. If probe is set, they can only find out whether the key is
// known, and the result is nil if it is not.
func (c *writeCall) underAutomaticNumbers(ctx context.Context, probe bool) (*api.Execution, error) {
	for sent := false; ; sent = true {
		out, verdict, err := c.attemptAutomatic(ctx, probe)
		switch {
		case err != nil && sent && status.Code(err) != codes.DeadlineExceeded:
			// The other codes would deny that an earlier attempt of this call may have been executed.
			return nil, status.Errorf(codes.DeadlineExceeded, "the outcome is unknown, so %s: %s",
				api.SendAgain, status.Convert(err).Message())
		case err != nil:
			return nil, err
		case out.Result.Status == request.StatusOK:
			return out, nil
		case verdict.Code == idempotency.Stale && probe:
			return nil, nil
		case verdict.Code != 0 && verdict.Code != idempotency.Stale:
			return c.conclude(ctx, out, verdict)
		}
	}
}

// attemptAutomatic makes one attempt under an identity of the server's choice.
func (c *writeCall) attemptAutomatic(ctx context.Context, probe bool) (*api.Execution, idempotency.Verdict, error) {
	t, err := c.takeIdentity(ctx)
	if err != nil {
		return nil, idempotency.Verdict{}, err
	}

	id := &pbftv1.SubmitRequest{Client: t.client, Number: t.number, Session: t.session}
	var out *api.Execution
	_, err = sendPatiently(ctx, func(ctx context.Context) (func() error, error) {
		since, err := c.recentBatch(ctx)
		if err != nil {
			return nil, err
		}
		if probe {
			since = math.MaxUint64 // No batch executes an attempt that claims to be from the future.
		}

		o, err := c.newAttempt(ctx, id, since)
		if err != nil {
			return nil, err
		}
		out, err = c.attempt(ctx, o)
		return nil, err
	})
	if err != nil {
		t.end(err)
		return nil, idempotency.Verdict{}, err
	}

	verdict := idempotency.VerdictOf(&out.Result)
	if out.Result.Status != request.StatusOK && verdict.Code == 0 {
		t.end(status.Error(codes.AlreadyExists, "somebody else is using the id"))
		return out, verdict, nil
	}

	t.end(nil)
	c.recent.Note(out.Result.N)
	return out, verdict, nil
}

// recentBatch returns a batch that has been executed. It asks no other server, so that a write with a key takes no more
// round trips than one without.
func (s *Server) recentBatch(ctx context.Context) (uint64, error) {
	if n, isRecent := s.recent.Batch(); isRecent {
		return n, nil
	}

	_, _, n, err := s.backend.ClientInfo(ctx, "")
	if err != nil {
		return 0, api.NotSent(ctx, err)
	}

	s.recent.Note(n)
	return n, nil
}

// underSignedNumber orders a request that its caller has numbered and signed. The server cannot sign another, so this
// is the only attempt, and the caller must learn whether it is safe to sign a new one.
func (c *writeCall) underSignedNumber(ctx context.Context) (*api.Execution, error) {
	o, err := c.newAttempt(ctx, c.w.SubmitRequest, c.w.GetSince())
	if err != nil {
		return nil, err
	}

	executedBefore := c.wasExecuted(ctx, o)
	out, err := c.attempt(ctx, o)
	if err != nil {
		return nil, err
	}

	verdict := idempotency.VerdictOf(&out.Result)
	switch {
	case out.Result.Status == request.StatusOK:
		out.Repeated = executedBefore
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
		return nil, api.KeysFull(phrase.KeysFull + ": " + verdict.Shortage.Explain() +
			"; this request has used up its number, so sign another with the same key")
	case idempotency.Stale:
		return nil, status.Errorf(codes.AlreadyExists, "request %d of client %q was not executed, and never will be: "+
			"it was signed too long ago; sign another with the same idempotency key", o.number, o.client)
	default:
	}

	// There is no verdict, so the number was used or closed. settle fails unless this very request was executed under it.
	agreed, err := c.settle(ctx, o, &out.Result)
	if err != nil {
		return nil, err
	}

	out = o.execution(&agreed)
	out.Repeated = true
	out.Unposted = true
	return out, nil
}

// underUnsignedNumber orders a request that its caller has numbered, but not signed. If the number is spent without
// executing anything, the server goes on under numbers of its own.
func (c *writeCall) underUnsignedNumber(ctx context.Context) (*api.Execution, error) {
	since, err := c.recentBatch(ctx)
	if err != nil {
		return nil, err
	}
	o, err := c.newAttempt(ctx, c.w.SubmitRequest, since)
	if err != nil {
		return nil, err
	}

	executedBefore := c.wasExecuted(ctx, o)
	out, err := c.attempt(ctx, o)
	if err != nil {
		return nil, err
	}

	switch verdict := idempotency.VerdictOf(&out.Result); {
	case out.Result.Status == request.StatusOK && !executedBefore:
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
	if out.Result.Status != request.StatusOK {
		if _, err := c.settle(ctx, o, &out.Result); err != nil {
			return nil, err
		}
	}

	return nil, api.NotUnderKey(c.w)
}

// newAttempt is like newOrder, for an attempt that is dated with the given batch.
func (c *writeCall) newAttempt(ctx context.Context, id *pbftv1.SubmitRequest, since uint64) (*order, error) {
	header := idempotency.Header{Key: idempotency.DigestOf(c.w.Key), Since: since}
	return c.newOrder(ctx, id, header.Bytes())
}

// attempt orders a request once. The outcome is never nil, but need not be an execution.
func (c *writeCall) attempt(ctx context.Context, o *order) (*api.Execution, error) {
	agreed, err := c.awaitOutcome(ctx, o)
	return o.execution(&agreed), err
}

// wasExecuted reports whether this very request is known to have been executed. Its stored outcome will not say so.
func (s *Server) wasExecuted(ctx context.Context, o *order) bool {
	_, _, result, err := s.backend.Lookup(ctx, o.client, o.group.Session, o.number)
	return err == nil && result.Status == request.StatusOK
}

// lookUpKey asks the replicas about the key of a request whose signature has been verified. The outcome is nil if they
// do not know it.
func (c *writeCall) lookUpKey(ctx context.Context) (*api.Execution, error) {
	signer := c.w.GetSignature()[:len(request.Key{})]
	ctx = withKey(ctx, signer)
	question := idempotency.Question(idempotency.Scope(c.w.GetClient(), signer), idempotency.DigestOf(c.w.Key))
	proof, err := c.proveFact(ctx, &pbftv1.ProveRequest{Subject: pbftv1.Subject_SUBJECT_KEY, Op: question})
	if err != nil {
		return nil, api.Unknown(err, c.w.GetClient(), c.w.GetNumber())
	}

	first := idempotency.ParseRecord(proof.GetAnswer().GetResult())
	if first == nil {
		return nil, nil
	}
	return c.conclude(ctx, &api.Execution{}, first.Verdict(idempotency.DigestOfOp(c.w.GetOp())))
}

// conclude returns what a final verdict means for the caller.
func (c *writeCall) conclude(ctx context.Context, out *api.Execution, v idempotency.Verdict) (*api.Execution, error) {
	switch v.Code {
	case idempotency.Reused:
		return nil, api.KeyReused(c.w.Key)
	case idempotency.Full:
		return nil, api.KeysFull(v.Shortage.Explain())
	default:
	}

	first := repeatOf(v.First)
	if err := c.fetchResult(ctx, &first); err != nil {
		return nil, errNotFetched(err)
	}
	first.Replicas = out.Replicas
	c.recorded = true
	return &first, nil
}

// errNotFetched returns the error for a write that was executed, and whose result another call may yet get.
func errNotFetched(cause error) error {
	return status.Errorf(codes.DeadlineExceeded, "the operation has been executed, but its result could not be fetched, "+
		"so %s: %s", api.SendAgain, status.Convert(cause).Message())
}

// repeatOf returns the execution that a key's record describes.
func repeatOf(first *idempotency.Record) api.Execution {
	return api.Execution{
		Client: first.Client, InCluster: first.Client, Result: first.Result, Beginning: first.Beginning, Repeated: true,
	}
}
