package pbftclient

import (
	"context"
	"errors"
	"math"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// SubmitOnce executes a write that the caller has named with an idempotency key. It is safe to call it again with the
// same key, because a repeat gets the first result. It uses the default session; [Session.SubmitOnce] has the details.
func (c *Client) SubmitOnce(ctx context.Context, key string, op []byte) (Result, error) {
	return c.first.SubmitOnce(ctx, key, op)
}

// SubmitOnce is like [Session.Submit], but the caller names the write with an idempotency key of 1 to 255 bytes, such
// as a UUID or an invoice's number. However often it is called with that key, by whichever program of the same name,
// the operation is executed only once. The later calls get the first result, with [Result.Repeated] set, and the
// same [*ApplicationError] if it was a refusal. The cluster remembers a key for the client's retention, which is 24
// hours by default.
//
// After an [*UnknownError], or after a crash, call SubmitOnce again. Do not pass the error's ID to [Session.Send],
// which would send the operation without its key. An error that matches [ErrNotSent] or is a [*RefusedError] means that
// this call has not executed the operation. The refusals include [ErrKeyReused] and [ErrKeysFull].
//
// A late repeat may find only the beginning of a long result; see [Result.Beginning]. If the key was used under version
// 7 of the rules, not even that is left, and SubmitOnce returns [ErrResultGone] together with the Result.
//
// Keys need version 7 of the rules.
func (s *Session) SubmitOnce(ctx context.Context, key string, op []byte) (Result, error) {
	if err := idempotency.CheckKey(key); err != nil {
		return Result{}, invalid("the idempotency key %v", err)
	}

	r, err := s.submitOnce(ctx, key, op)
	if err == nil && r.Gone && !r.Repeated {
		r, err = s.recall(ctx, key, op, r)
	}
	return s.c.checked(ctx, op, r, err)
}

// submitOnce makes attempts until one is decided.
func (s *Session) submitOnce(ctx context.Context, key string, op []byte) (Result, error) {
	// An attempt whose number has expired may have been executed. Only a verdict can remove that doubt.
	var doubtful *attempt
	for expiries := 0; ; {
		a := s.attemptKeyed(ctx, idempotency.DigestOf(key), op)
		rejection, hasVerdict := errors.AsType[*verdictError](a.err)

		switch {
		case a.err == nil:
			return a.result, nil
		case hasVerdict:
			if verdict := rejection.verdict(); verdict.Code != idempotency.Stale {
				return s.conclude(ctx, key, verdict)
			}
			continue
		case errors.Is(a.err, ErrExpired):
			doubtful = &a
			expiries++
		}

		// A session from Claim must fail, so that its program notices that it has lost the id.
		err := a.err
		if lostNumber(err) && !s.isTemporary() {
			err = s.catchUp(ctx, expiries)
		}
		if err != nil {
			return Result{}, s.keyedFailure(err, doubtful)
		}
	}
}

// neverExecuted is the batch of an attempt that can only find out what its key's record holds.
const neverExecuted = math.MaxUint64

// recall completes the outcome of an attempt whose result the client table had dropped by the time it was asked. The
// key's record has kept all of a short result, and the beginning of a long one.
func (s *Session) recall(ctx context.Context, key string, op []byte, gone Result) (Result, error) {
	header := idempotency.Header{Key: idempotency.DigestOf(key), Since: neverExecuted}
	_, _, err := s.waitKeyed(ctx, op, header.Bytes(), nil)

	rejection, hasVerdict := errors.AsType[*verdictError](err)
	switch {
	case !hasVerdict:
		return Result{}, errNotFetched(ctx, s.id, gone.Number, err)
	case rejection.verdict().Code != idempotency.Repeated: // The key has expired already.
		return gone, nil
	}

	r, err := s.conclude(ctx, key, rejection.verdict())
	r.Repeated = false
	r.FirstClient = ""
	return r, err
}

// attemptKeyed sends op as a new request with an idempotency key.
func (s *Session) attemptKeyed(ctx context.Context, key idempotency.Digest, op []byte) attempt {
	if s.isUnused() {
		return s.attemptKeyedFirst(ctx, key, op)
	}

	header := idempotency.Header{Key: key, Since: s.c.batchFor(ctx, s.id)}
	number, result, err := s.waitKeyed(ctx, op, header.Bytes(), nil)
	return attempt{id: s.ownID(number, header.Since), result: result, err: err}
}

// isUnused reports whether the session has yet to choose its numbers, under an id that others may be using too.
func (s *Session) isUnused() bool {
	select {
	case <-s.first:
		return false
	default:
	}

	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return !s.counted && !s.drawn && !s.isTemporary()
}

// attemptKeyedFirst is like attemptKeyed, for an unused session. The replicas have to be asked for its numbers anyway,
// so it takes a free one. A short program thus leaves alone the numbers of others that share its client id, as with
// SubmitShared.
func (s *Session) attemptKeyedFirst(ctx context.Context, key idempotency.Digest, op []byte) attempt {
	found, err := s.c.survey(ctx, s.id, request.ToSend)
	if err != nil {
		return attempt{err: err}
	}
	free, err := s.c.pickNumber(found, s.id, request.ToSend, minSpread)
	if err != nil {
		return attempt{err: err}
	}

	// The same answers serve for the numbers of the later requests, which then need not ask again.
	s.begun.Do(func() {
		s.startAfter(found)
		close(s.first)
	})
	s.c.mu.Lock()
	s.next = max(s.next, free+1)
	s.c.mu.Unlock()

	return s.attemptKeyedInTemporary(ctx, free, idempotency.Header{Key: key, Since: s.c.knownBatch()}, op)
}

// attemptKeyedInTemporary is like attemptInTemporary, for an operation with an idempotency key.
func (s *Session) attemptKeyedInTemporary(
	ctx context.Context, number uint64, header idempotency.Header, op []byte,
) attempt {
	if err := s.c.awaitSettled(ctx); err != nil { // The signed session depends on the cluster's id.
		return attempt{err: err}
	}

	id := s.newID(number)
	signed := request.SignedSession(s.c.clusterID(), id.Session, op)
	result, err := s.submitKeyedInTemporary(ctx, signed, &request.Request{Number: number, Op: op, Key: header.Bytes()})
	return attempt{id: id, result: result, err: withID(err, id)}
}

// submitKeyedInTemporary is like submitInTemporary, for an operation with an idempotency key.
func (s *Session) submitKeyedInTemporary(ctx context.Context, session uint64, r *request.Request) (Result, error) {
	one, err := s.c.openTemporary(s.id, session, request.KindOperation)
	if err != nil {
		return Result{}, err
	}
	defer s.c.closeTemporary(one)

	s.skipNumber(r.Number)
	_, result, err := one.waitKeyed(ctx, r.Op, r.Key, &r.Number)
	return result, err
}

// A verdictError ends an attempt that was not executed because of its key. It never leaves the package.
type verdictError struct {
	n     uint64 // n is the batch that has rejected the attempt.
	value []byte
}

func (e *verdictError) Error() string {
	return "pbftclient: the attempt was rejected because of its key"
}

func (e *verdictError) verdict() idempotency.Verdict {
	return idempotency.VerdictOf(&request.Result{Status: request.StatusRejected, Value: e.value})
}

// conclude returns what a final verdict means for the caller.
func (s *Session) conclude(ctx context.Context, key string, verdict idempotency.Verdict) (Result, error) {
	switch verdict.Code {
	case idempotency.Reused:
		return Result{}, markedError{error: invalid("%s", idempotency.ExplainReused(key)), mark: ErrKeyReused}
	case idempotency.Full:
		return Result{}, markedError{error: invalid("%s", verdict.Shortage.Explain()), mark: ErrKeysFull}
	default:
	}

	first := verdict.First
	if err := s.c.fetchFirstResult(ctx, first); err != nil {
		return Result{}, errNotFetched(ctx, first.Client, first.Result.Number, err)
	}

	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	result := s.c.resultOf(&first.Result)
	result.Repeated = true
	result.FirstClient = first.Client
	if result.Gone {
		result.Beginning = first.Beginning
		result.Value = idempotency.Abridged(first.Beginning)
	}
	return result, nil
}

// errNotFetched returns the error for an operation that was executed, and whose result another call may yet get.
func errNotFetched(ctx context.Context, client string, number uint64, cause error) error {
	return &UnknownError{
		Client: client, Number: number, Cause: causeOf(ctx, cause),
		state: "the operation has been executed, but its result could not be fetched",
	}
}

// keyedFailure returns the error with which SubmitOnce gives up. doubtful is an attempt that may have been executed.
func (s *Session) keyedFailure(err error, doubtful *attempt) error {
	if doubtful != nil && !errors.Is(err, ErrOutcomeUnknown) {
		return withID(s.unknown(doubtful.id.Number, causeOf(context.Background(), err)), doubtful.id)
	}
	return err
}

// causeOf returns err as the cause of an UnknownError. The result matches neither ErrNotSent nor *RefusedError, since
// both promise that the operation was not executed.
func causeOf(ctx context.Context, err error) error {
	for _, cause := range []error{ctx.Err(), ErrClosed, context.Canceled, context.DeadlineExceeded} {
		if cause != nil && errors.Is(err, cause) {
			return cause
		}
	}
	return errors.New(err.Error())
}

// fetchFirstResult replaces the tombstone in a record with the result, if the replicas still have that.
func (c *Client) fetchFirstResult(ctx context.Context, first *idempotency.Record) error {
	wanted := &first.Result
	if !wanted.Tombstone {
		return nil
	}

	s, release, err := c.Borrow(first.Client)
	if err != nil {
		return err
	}
	defer release()

	// If clients have keys, this searches the history too. A refusal is no reason to fail, because the caller's rights do
	// not extend to every id: an administrator may have used one that it can no longer open.
	o, err := s.Outcome(ctx, wanted.Number)
	if errors.Is(err, ErrOutcomeUnknown) {
		return err
	}

	found := err == nil && o.Executed && o.N == wanted.N && !o.Gone
	value := o.Value
	if !found {
		if value, found, err = s.resultInHistory(ctx, wanted); err != nil {
			return err
		}
	}

	if found {
		*wanted = request.Result{N: wanted.N, Number: wanted.Number, Status: request.StatusOK, Value: value}
		first.Beginning = nil
	}
	return nil
}

// resultInHistory returns the result of an executed request, and reports whether the history has it.
func (s *Session) resultInHistory(ctx context.Context, wanted *request.Result) (value []byte, found bool, err error) {
	// A key may always ask for its own receipts, whereas anybody may read the log of a cluster without client keys.
	if s.c.o.Signer != nil {
		receipt, err := s.Receipt(ctx, wanted.Number)
		return receipt.GetResult(), err == nil && receipt.GetTombstone() == nil, unlessFinal(err)
	}

	for page, err := range s.c.feeds.Pages(ctx, feed.Log, feed.Position{Batch: wanted.N}) {
		if err != nil || page.Gap {
			return nil, false, unlessFinal(err)
		}
		for _, e := range page.Entries {
			if e.Batch == wanted.N && e.Client == s.id && e.Number == wanted.Number {
				return e.Value, !e.NoResult && e.Size == 0, nil
			}
		}
		if page.Next.Batch > wanted.N {
			return nil, false, nil
		}
	}
	return nil, false, ctx.Err()
}

// unlessFinal returns nil if a search of the history has failed for good, and otherwise err.
func unlessFinal(err error) error {
	if errors.Is(err, ErrExpired) || errors.As(err, new(*RefusedError)) {
		return nil
	}
	return err
}

// Attempt implements privateapi.Session.
func (p privateSession) Attempt(
	ctx context.Context, session uint64, r *request.Request,
) (_ request.Result, view uint64, err error) {
	place, err := p.s.reserve(ctx, r.Number)
	if err != nil {
		return request.Result{}, 0, err
	}
	got, err := p.s.submitKeyedInTemporary(ctx, session, p.s.c.redated(r))
	p.s.free(place)

	result, err := p.s.asOutcome(ctx, r.Number, got, err)
	p.s.c.mu.Lock()
	defer p.s.c.mu.Unlock()
	return result, p.s.c.view, err
}

// redated returns an attempt whose batch is no later than the client's own. A proxy's callers do not notice a seal, and
// may name a batch from before it.
func (c *Client) redated(r *request.Request) *request.Request {
	header := idempotency.HeaderOf(r)
	known := c.knownBatch()
	if header.Since <= known || header.Since == neverExecuted {
		return r
	}

	header.Since = known
	earlier := *r
	earlier.Key = header.Bytes()
	return &earlier
}

// asOutcome converts the end of an attempt back into the outcome that the replicas have confirmed.
func (s *Session) asOutcome(ctx context.Context, number uint64, got Result, err error) (request.Result, error) {
	rejection, hasVerdict := errors.AsType[*verdictError](err)
	switch {
	case errors.Is(err, ErrExpired):
		return request.Result{Number: number, Status: request.StatusExpired}, nil
	case errors.Is(err, ErrNumberReused):
		return request.Result{Number: number, Status: request.StatusRejected}, nil
	case !hasVerdict:
		return request.Result{
			N: got.N, Number: number, Status: request.StatusOK,
			Value: got.Value, Tombstone: got.Gone, Digest: got.Digest, Size: got.Size,
		}, err
	}

	verdict := rejection.verdict()
	if verdict.Code == idempotency.Repeated {
		if err := s.c.fetchFirstResult(ctx, verdict.First); err != nil {
			return request.Result{}, s.unknown(number, causeOf(ctx, err))
		}
	}
	return request.Result{N: rejection.n, Number: number, Status: request.StatusRejected, Value: verdict.Bytes()}, nil
}
