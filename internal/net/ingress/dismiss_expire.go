package ingress

import "context"

// Expire returns a context that ends at the next round as if its deadline had passed, unless parent ends first. A
// server already knows what to tell a caller whose deadline passes, whatever stage the call has reached, and so will
// not claim that a write has had no effect. The caller must call release once the call has ended.
func (d *Dismisser) Expire(parent context.Context) (_ context.Context, release func()) {
	if d == nil {
		return parent, func() {}
	}

	round := d.NextRound()
	inner, cancel := context.WithCancelCause(parent)
	unregister := context.AfterFunc(round, func() { cancel(dismissal{context.Cause(round)}) })
	return &expiring{Context: inner, parent: parent}, func() {
		unregister()
		cancel(nil)
	}
}

// DismissalReason returns why a context that derives from Expire has ended: the reason for the round, or else its usual
// error.
func DismissalReason(ctx context.Context) error {
	if x, ok := ctx.Value(expiringKey{}).(*expiring); ok {
		if reason := x.reason(); reason != nil {
			return reason
		}
	}
	return ctx.Err()
}

// A dismissal is the cause of a context that a round has ended.
type dismissal struct{ error }

type expiringKey struct{}

// An expiring context is a cancellable one that reports a dismissal as context.DeadlineExceeded.
type expiring struct {
	context.Context                 //nolint:containedctx // it is the context that a round cancels
	parent          context.Context //nolint:containedctx // see Value
}

func (x *expiring) reason() error {
	d, _ := context.Cause(x.Context).(dismissal) //nolint:errorlint // Expire never wraps it
	return d.error
}

func (x *expiring) Err() error {
	err := x.Context.Err()
	if err != nil && x.reason() != nil {
		return context.DeadlineExceeded
	}
	return err
}

// Value skips the embedded context. Package context would otherwise attach derived contexts directly to that one, and
// they would inherit its error instead of calling Err.
func (x *expiring) Value(key any) any {
	if key == (expiringKey{}) {
		return x
	}
	return x.parent.Value(key)
}

// AfterFunc saves package context a goroutine for each derived context.
func (x *expiring) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(x.Context, f) }
