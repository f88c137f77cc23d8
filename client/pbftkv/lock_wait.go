package pbftkv

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
)

// ErrLocked means that somebody else holds a lock.
var ErrLocked = errors.New("pbftkv: somebody else holds the lock")

const (
	// pollPause is the least time between a waiter's reads. Up to as much again is added at random, so that the first
	// waiter to find the lock free has usually taken it before the others look.
	pollPause = 350 * time.Millisecond
	// quietOutage is how long a waiter goes without answers before it warns. It would otherwise look like one that is
	// ready to take over.
	quietOutage = 10 * time.Second
)

// Lock waits until it has taken the lock with the given key, or until ctx ends. The caller must call [Lock.Unlock]:
//
//	lock, err := store.Lock(ctx, "lock/report", pbftkv.LockOptions{})
//	if err != nil {
//		return err
//	}
//	defer lock.Unlock(ctx)
//	return writeReport(lock.Context(), lock.Fence())
//
// ctx limits only the wait. If it ends during a write, Lock takes up to two more seconds to release what that write may
// have taken. The error matches [ErrLocked] only if the cluster has shown a holder within the last three seconds.
//
// Waiters only read while the lock is held. Those of one client get it in order, and different clients in no particular
// order. A client that has kept the lock busy for five seconds leaves it free for one. A lock is not reentrant.
// After ten seconds without an answer, a waiter warns through [pbftclient.Options.Logger].
//
// Locks need the application kv and version 8 of the rules. A cluster without them, like invalid options, causes an
// error that matches [pbftclient.ErrInvalid].
func (s *Store) Lock(ctx context.Context, key string, o LockOptions) (*Lock, error) {
	w, err := s.newWaiter(key, o)
	if err != nil {
		return nil, err
	}

	l, err := w.wait(ctx)
	if err != nil {
		w.withdraw(ctx)
	}
	return l, err
}

// TryLock is like [Store.Lock], but returns an error that matches [ErrLocked] if somebody else holds the lock. It
// neither queues behind the client's waiters nor makes way for other clients.
func (s *Store) TryLock(ctx context.Context, key string, o LockOptions) (*Lock, error) {
	w, err := s.newWaiter(key, o)
	if err != nil {
		return nil, err
	}

	l, err := w.try(ctx)
	if err != nil {
		w.withdraw(ctx)
	}
	return l, err
}

// A waiter is one call that wants a lock.
type waiter struct {
	terms lockTerms

	// prefix begins all its tokens. A write that the waiter has given up on can still take the lock, at any time. The
	// label alone would not identify such a token, because other waiters have the same client id.
	prefix string
	// doubtful is the token of the latest such write, or empty.
	doubtful string
}

func (s *Store) newWaiter(key string, o LockOptions) (*waiter, error) {
	terms, err := s.lockTerms(key, o)
	if err != nil {
		return nil, err
	}
	return &waiter{terms: terms, prefix: newPrefix(terms.client.ID)}, nil
}

// withdraw releases the lock that a doubtful write may have taken, which would otherwise keep others out until it
// expired. The caller is about to get an error, so withdraw waits only briefly, and the release goes on without it.
func (w *waiter) withdraw(ctx context.Context) {
	if w.doubtful == "" {
		return
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = w.terms.deleteInTurn(context.WithoutCancel(ctx), w.doubtful) // If this fails too, the key expires.
	}()

	select {
	case <-done:
	case <-time.After(releaseGrace):
	}
}

// wait queues behind the client's other waiters, and then tries until it has the lock, or until that is of no use.
func (w *waiter) wait(ctx context.Context) (*Lock, error) {
	line := w.terms.line
	select {
	case line.front <- struct{}{}:
		defer func() { <-line.front }()
	case <-ctx.Done():
		return nil, w.giveUp(ctx, fmt.Errorf("pbftkv: the cluster has not said whether the lock %q is free", w.terms.key))
	}

	alarm := time.AfterFunc(quietOutage, w.warnOfOutage)
	defer alarm.Stop()
	for {
		line.makeWay(ctx)
		l, err := w.try(ctx)
		switch {
		case err == nil:
			return l, nil
		case errors.Is(err, ErrLocked):
			alarm.Reset(quietOutage)
		case ctx.Err() != nil && w.doubtful == "" && line.heldLately(): // The read was cut short.
		case ctx.Err() == nil && (errors.Is(err, context.DeadlineExceeded) || errors.Is(err, pbftclient.ErrResultGone)):
		default:
			return nil, err
		}

		if !line.pause(ctx, pollPause+mathrand.N(pollPause)) {
			return nil, w.giveUp(ctx, err)
		}
	}
}

func (w *waiter) warnOfOutage() {
	w.terms.client.Warn(fmt.Sprintf("still waiting for the lock %q, but no quorum has answered for %v: %s",
		w.terms.key, quietOutage, w.terms.client.Trouble(quietOutage)))
}

// errLocked names the latest holder that was seen. Anybody who may write the key can choose any label.
func (w *waiter) errLocked() error {
	if label := w.terms.line.holderLabel(); label != "" {
		return fmt.Errorf("%w %q, and calls itself %q", ErrLocked, w.terms.key, label)
	}
	return fmt.Errorf("%w %q", ErrLocked, w.terms.key)
}

// giveUp returns the error for a wait whose context has ended. It blames a holder if there has been one lately.
func (w *waiter) giveUp(ctx context.Context, otherwise error) error {
	if w.doubtful == "" && w.terms.line.heldLately() {
		return fmt.Errorf("%w: %w", w.errLocked(), ctx.Err())
	}
	return fmt.Errorf("%w: %w", otherwise, ctx.Err())
}

// try takes the lock if a read shows that it is free.
func (w *waiter) try(ctx context.Context) (*Lock, error) {
	holder, err := w.terms.holder(ctx)
	if err != nil {
		return nil, err
	}

	if bytes.HasPrefix(holder, []byte(w.prefix)) {
		w.doubtful = string(holder)
		err = w.terms.release(ctx, w.doubtful)
	} else if holder != nil {
		w.terms.line.noteHolder(labelOf(holder))
		return nil, w.errLocked()
	}

	var l *Lock
	if err == nil {
		l, err = w.take(ctx)
	}
	if _, taken := errors.AsType[*ConditionError](err); taken {
		w.terms.line.noteHolder("")
		return nil, w.errLocked()
	}
	return l, err
}

// take makes one attempt with a fresh token.
func (w *waiter) take(ctx context.Context) (*Lock, error) {
	// A slower write would leave the holder too little time for its first renewal.
	limit := w.terms.safe / 2
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	token := w.prefix + rand.Text()
	sent := time.Now()
	fence, err := w.terms.take(ctx, token)
	if err == nil && age(sent) > limit {
		err = fmt.Errorf("pbftkv: taking the lock %q took more than %v: %w", w.terms.key, limit, context.DeadlineExceeded)
	}

	if err != nil {
		if mayHaveWritten(err) {
			w.doubtful = token
		}
		return nil, err
	}

	w.terms.line.noteTaken(labelOf([]byte(token)))
	return hold(ctx, w.terms, token, fence, sent), nil
}

func mayHaveWritten(err error) bool {
	return !errors.Is(err, pbftclient.ErrNotSent) && !errors.As(err, new(*pbftclient.RefusedError)) &&
		!errors.As(err, new(*ConditionError)) && !errors.As(err, new(*ApplicationError))
}
