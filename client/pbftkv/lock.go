package pbftkv

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/wait"
)

// ErrLockLost means that a lock has expired or was deleted, or that it could not be renewed in time and so may expire.
var ErrLockLost = errors.New("pbftkv: the lock may have been lost")

// errUnlocked ends the context of a lock that its holder has released.
var errUnlocked = fmt.Errorf("pbftkv: the lock was released: %w", context.Canceled)

const (
	// clockCheck is how often a holder reads the clocks. A timer alone would be late after the machine has slept.
	clockCheck = 100 * time.Millisecond
	// renewalPause is the time between a renewal that has failed and the next attempt.
	renewalPause = 500 * time.Millisecond
)

// A Lock is a lock that this process has taken with [Store.Lock] or [Store.TryLock]. It renews itself until it is
// released or lost, and is never held again after that. Closing the client does not release it, but leaves it to
// expire. It is safe for concurrent use.
//
// Its renewals overtake the client's other writes, whereas its release waits behind them.
//
// A process can be paused just after it has checked the lock. Send [Lock.Fence] with whatever the lock protects, so
// that the receiver can refuse a former holder. docs/kv.md lists the other cases in which only that helps.
type Lock struct {
	terms lockTerms
	token string
	fence int64

	ctx context.Context
	end context.CancelCauseFunc

	mu       sync.Mutex
	sent     time.Time // sent is when the last successful write was first sent.
	renewing time.Time // renewing is when the renewal in flight was sent, or zero.
	failure  error     // failure says why the latest renewal has failed, or is nil.
	released bool      // released is set once the key is known not to hold the token.
}

// hold returns the lock that a write has taken, and keeps renewing it. It takes only the values from ctx.
func hold(ctx context.Context, terms lockTerms, token string, fence int64, sent time.Time) *Lock {
	l := &Lock{terms: terms, token: token, fence: fence, sent: sent}
	l.ctx, l.end = context.WithCancelCause(context.WithoutCancel(ctx))

	go l.watch()
	go l.keep()
	return l
}

// Fence returns the fencing number, which is higher than that of every earlier holder. After a restore, it no
// longer fits into 32 bits.
func (l *Lock) Fence() int64 { return l.fence }

// Token returns the value that the lock's key has while this holder has it, which begins with the holder's client id.
// With [HasValue], it makes a write to the store depend on the lock.
func (l *Lock) Token() string { return l.token }

// Held reads the clock, and reports whether the lock is still held. It does not ask the cluster.
func (l *Lock) Held() bool { return l.Remaining() > 0 }

// Remaining returns how long the lock will be held if no further renewal succeeds, or 0 if it is not held.
func (l *Lock) Remaining() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.remaining()
}

// Context returns a context that is cancelled as soon as the lock is no longer held. Unless the lock was released,
// its [context.Cause] matches [ErrLockLost].
func (l *Lock) Context() context.Context { return l.ctx }

// Unlock ends the lock, and deletes the key if it still belongs to this holder. It returns an error that matches
// [ErrLockLost] if the lock was not held to the end. After any other error, the key expires by itself.
//
// Unlock keeps trying for two seconds after ctx has ended, so that a cancelled task still frees its lock.
func (l *Lock) Unlock(ctx context.Context) error {
	l.mu.Lock()
	wasHeld := l.remaining() > 0
	l.end(errUnlocked)
	released := l.released
	l.mu.Unlock()

	var err error
	if !released {
		err = l.terms.line.release(func() error { return l.terms.release(ctx, l.token) })
	}
	_, notOurs := errors.AsType[*ConditionError](err)
	if err == nil || notOurs {
		l.mu.Lock()
		l.released = true
		l.mu.Unlock()
	}

	switch cause := context.Cause(l.ctx); {
	case errors.Is(cause, ErrLockLost):
		return cause
	case notOurs && wasHeld:
		return l.errNotOurs()
	case notOurs: // An earlier call has deleted the key.
		return nil
	}
	return err
}

// remaining implements Remaining, and ends the lock if its time is up. The caller must hold l.mu.
func (l *Lock) remaining() time.Duration {
	if l.ctx.Err() != nil {
		return 0
	}
	if left := l.terms.safe - age(l.sent); left > 0 {
		return left
	}

	l.end(fmt.Errorf("%w: %q was not renewed within %v: %w", ErrLockLost, l.terms.key, l.terms.safe, l.obstacle()))
	return 0
}

// obstacle says why a renewal is overdue. The caller must hold l.mu.
func (l *Lock) obstacle() error {
	switch {
	case l.failure != nil:
		return l.failure
	case l.renewing.IsZero():
		return errors.New("this process was suspended, or its clock has jumped")
	}

	waited := age(l.renewing)
	trouble := l.terms.client.Trouble(waited)
	return fmt.Errorf("the renewal has had no answer for %v: %s", waited.Round(time.Second), trouble)
}

// age returns the time since t by whichever clock has advanced further. The monotonic clock may stand still while the
// machine sleeps, and the wall clock may be set back.
func age(t time.Time) time.Duration {
	now := time.Now()
	return max(now.Sub(t), now.Round(0).Sub(t.Round(0)))
}

func (l *Lock) errNotOurs() error {
	return fmt.Errorf("%w: %q has expired, or somebody has deleted or overwritten it", ErrLockLost, l.terms.key)
}

// watch ends the lock when its time is up, even if nobody asks. It warns once a renewal has used up half of its time,
// since a holder that stops its work early would never see the reason in an error.
func (l *Lock) watch() {
	wasOverdue := false
	for left := l.Remaining(); left > 0; left = l.Remaining() {
		overdue := left < l.terms.safe/3
		if overdue && !wasOverdue {
			go l.warnOfLapse(left) // Writing the warning may block.
		}
		wasOverdue = overdue
		wait.Sleep(l.ctx, min(left, clockCheck))
	}
}

func (l *Lock) warnOfLapse(left time.Duration) {
	l.mu.Lock()
	why := l.obstacle()
	l.mu.Unlock()
	l.terms.client.Warn(fmt.Sprintf("the lock %q will be lost unless it is renewed within %v: %v",
		l.terms.key, left.Round(clockCheck), why))
}

// keep renews the lock whenever a third of its safe time has passed, which leaves the rest for a change of primary.
func (l *Lock) keep() {
	due := l.terms.safe * 2 / 3
	for left := l.Remaining(); left > 0; left = l.Remaining() {
		if left > due {
			wait.Sleep(l.ctx, min(left-due, clockCheck))
		} else if !l.renew() {
			wait.Sleep(l.ctx, renewalPause)
		}
	}
}

// renew makes one renewal, and reports whether it has succeeded.
func (l *Lock) renew() bool {
	sent := time.Now()
	l.mu.Lock()
	l.renewing = sent
	l.mu.Unlock()

	err := l.terms.renew(l.ctx, l.token)

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.remaining() == 0 { // A late answer must not revive a lock that has lapsed.
		return false
	}

	l.renewing = time.Time{}
	l.failure = err
	switch _, notOurs := errors.AsType[*ConditionError](err); {
	case err == nil:
		l.sent = sent
	case notOurs:
		l.end(l.errNotOurs())
	case errors.Is(err, pbftclient.ErrClosed):
		l.end(fmt.Errorf("%w: %w", ErrLockLost, pbftclient.ErrClosed))
	}
	return err == nil
}
