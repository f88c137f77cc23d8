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
// same key, because a repeat gets the first result. [Session.SubmitOnce] has the details.
func (c *Client) SubmitOnce(ctx context.Context, key string, op []byte) (Result, error) {
	return c.submitOnce(ctx, c.writer(), key, op)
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
	return s.c.submitOnce(ctx, s, key, op)
}

// submitOnce is SubmitOnce, under the ids and numbers of w.
func (c *Client) submitOnce(ctx context.Context, w writer, key string, op []byte) (Result, error) {
	if err := idempotency.CheckKey(key); err != nil {
		return Result{}, invalid("the idempotency key %v", err)
	}

	k := keyedWrite{c: c, w: w, key: key, op: op}
	r, err := k.execute(ctx)
	return c.checked(ctx, op, r, err)
}

// A keyedWrite is an operation with an idempotency key. The key makes every further attempt safe, so it need not find
// out what has become of one that has lost its number, unless the caller has chosen that number.
type keyedWrite struct {
	c   *Client
	w   writer
	key string
	op  []byte
}

// execute executes the operation, unless an earlier call with the key has done so.
func (k *keyedWrite) execute(ctx context.Context) (Result, error) {
	r, _, err := k.decide(ctx, false)
	if err != nil {
		return Result{}, err
	}
	return k.complete(ctx, r)
}

// decide makes attempts until one is decided. If probe is set, they execute nothing, and it reports whether the
// replicas know the key.
func (k *keyedWrite) decide(ctx context.Context, probe bool) (_ Result, known bool, _ error) {
	// An attempt whose number has expired may have been executed. Only a verdict can remove that doubt.
	var doubtful *attempt
	for expiries := 0; ; {
		a := k.w.attemptKeyed(ctx, func() draft { return k.draft(probe) })
		verdict, hasVerdict := verdictIn(a.err)
		switch {
		case a.err == nil:
			return a.result, true, nil
		case hasVerdict && verdict.Code != idempotency.Stale:
			r, err := k.conclude(ctx, verdict)
			return r, true, err
		case hasVerdict && probe:
			return Result{}, false, nil
		case hasVerdict:
			continue
		case errors.Is(a.err, ErrExpired):
			doubtful = &a
			expiries++
		}

		err := a.err
		if lostNumber(err) {
			err = k.w.moveOn(ctx, err, expiries)
		}
		if err != nil {
			return Result{}, false, k.failure(err, doubtful)
		}
	}
}

// draft returns an attempt that is dated with the client's recent batch, or else a probe.
func (k *keyedWrite) draft(probe bool) draft {
	header := idempotency.Header{Key: idempotency.DigestOf(k.key), Since: k.c.knownBatch()}
	if probe {
		header.Since = math.MaxUint64 // No batch executes an attempt that claims to be from the future.
	}
	return draft{op: k.op, key: header.Bytes()}
}

// complete adds to the outcome of an attempt whose result the client table had dropped by the time it was asked. The
// key's record has kept all of a short result, and the beginning of a long one.
func (k *keyedWrite) complete(ctx context.Context, own Result) (Result, error) {
	if !own.Gone || own.Repeated {
		return own, nil
	}

	recorded, known, err := k.decide(ctx, true)
	switch {
	case errors.Is(err, ErrKeyReused): // The key has expired already, and has been used again.
		return own, nil
	case err != nil:
		return Result{}, errNotFetched(ctx, own.Client, own.Number, err)
	case !known || recorded.N != own.N:
		return own, nil
	}

	recorded.Repeated = false
	recorded.Session = own.Session
	return recorded, nil
}

// attemptKeyed implements writer.
func (s *Session) attemptKeyed(ctx context.Context, dated func() draft) attempt {
	if s.isUnused() {
		return s.attemptKeyedFirst(ctx, dated)
	}

	s.c.learnBatch(ctx, s.id)
	return s.attemptNext(ctx, dated())
}

// moveOn implements writer. A session from Claim must fail, so that its program notices that it has lost the id.
func (s *Session) moveOn(ctx context.Context, lost error, expiries int) error {
	if s.isTemporary() {
		return lost
	}
	return s.catchUp(ctx, expiries)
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
// so it takes a free one. A short program thus leaves alone the numbers of others that share its client id.
func (s *Session) attemptKeyedFirst(ctx context.Context, dated func() draft) attempt {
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

	return s.attemptInTemporary(ctx, s.newID(free), dated())
}

// A verdictError ends an attempt that was not executed because of its key. It never leaves the package.
type verdictError struct{ value []byte }

func (e *verdictError) Error() string {
	return "pbftclient: the attempt was rejected because of its key"
}

// verdictIn returns the verdict with which an attempt has ended, if there is one.
func verdictIn(err error) (idempotency.Verdict, bool) {
	rejection, ok := errors.AsType[*verdictError](err)
	if !ok {
		return idempotency.Verdict{}, false
	}
	return idempotency.VerdictOf(&request.Result{Status: request.StatusRejected, Value: rejection.value}), true
}

// conclude returns what a final verdict means for the caller.
func (k *keyedWrite) conclude(ctx context.Context, verdict idempotency.Verdict) (Result, error) {
	switch verdict.Code {
	case idempotency.Reused:
		return Result{}, markedError{error: invalid("%s", idempotency.ExplainReused(k.key)), mark: ErrKeyReused}
	case idempotency.Full:
		return Result{}, markedError{error: invalid("%s", verdict.Shortage.Explain()), mark: ErrKeysFull}
	default:
	}

	first := verdict.First
	if err := k.c.fetchFirstResult(ctx, first); err != nil {
		return Result{}, errNotFetched(ctx, first.Client, first.Result.Number, err)
	}

	k.c.mu.Lock()
	defer k.c.mu.Unlock()

	result := k.c.resultOf(first.Client, 0, &first.Result)
	result.Repeated = true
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

// failure returns the error with which a write gives up. doubtful is an attempt that may have been executed.
func (k *keyedWrite) failure(err error, doubtful *attempt) error {
	if doubtful == nil || errors.Is(err, ErrOutcomeUnknown) {
		return err
	}

	k.c.mu.Lock()
	defer k.c.mu.Unlock()
	id := doubtful.id
	return &UnknownError{
		Client: id.Client, Number: id.Number, Session: id.Session, Since: id.Since,
		Cause: causeOf(context.Background(), err), state: k.c.state(),
	}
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
