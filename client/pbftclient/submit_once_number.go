package pbftclient

import (
	"context"
	"errors"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
)

// This file orders a write that has both an idempotency key and a number of its caller's choice, as the callers of a
// proxy may send. It must be executed once by either of the two, although an earlier call may have had only one.

// SendOnce implements privateapi.Client.
func (p privateClient) SendOnce(
	ctx context.Context, id privateapi.RequestID, key string, op []byte,
) (privateapi.Result, error) {
	s, release, err := p.c.Borrow(id.Client)
	if err != nil {
		return privateapi.Result{}, err
	}
	defer release()

	k := keyedWrite{c: p.c, w: p.c.writer(), key: key, op: op}
	r, err := k.executeAs(ctx, s, RequestID(id))
	return privateapi.Result(r), err
}

// executeAs is like execute, but makes its first attempt under the given id.
func (k *keyedWrite) executeAs(ctx context.Context, s *Session, id RequestID) (Result, error) {
	// The replicas answer a retry with the stored result, which does not say that it is one.
	usedBefore, err := s.isUsed(ctx, id.Number)
	if err != nil {
		return Result{}, err
	}

	a := s.attemptAs(ctx, id, k.draft(false))
	verdict, hasVerdict := verdictIn(a.err)
	switch {
	case a.err == nil && !usedBefore:
		return k.complete(ctx, a.result)
	case verdict.Code == idempotency.Repeated, verdict.Code == idempotency.Reused:
		return k.conclude(ctx, verdict)
	case hasVerdict: // The number is spent, and has executed nothing.
		return k.execute(ctx)
	case a.err != nil && !lostNumber(a.err):
		return Result{}, a.err
	}

	// The number was used or closed before this call. It may have executed the operation without this key, so no further
	// attempt is safe, and it only remains to look for the key.
	switch first, known, err := k.decide(ctx, true); {
	case known:
		return first, err
	case err != nil:
		return Result{}, withID(s.unknown(id.Number, causeOf(ctx, err)), id)
	}

	// This fails unless this very operation was executed under the number.
	if a.err != nil {
		if _, err := s.settleRequest(ctx, id, k.op, a.err); err != nil {
			return Result{}, err
		}
	}

	// A result would confirm a key that the replicas do not know, and would hide a new write that reuses the number.
	return Result{}, privateapi.ErrNotUnderKey
}

// isUsed reports whether a request is known to have been executed under a number that is still open.
func (s *Session) isUsed(ctx context.Context, number uint64) (bool, error) {
	next, err := s.NextNumber(ctx)
	if err != nil || number >= next {
		return false, err
	}

	o, err := s.lookUp(ctx, number)
	if errors.Is(err, ErrExpired) {
		return false, nil
	}
	return o.Executed, err
}
