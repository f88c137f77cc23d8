package testhook

import "context"

type updateHookKey struct{}

// WithUpdateHook returns a context in which Client.Apply calls f between checking the premise of an update and sending
// it. Tests use it to let another change overtake the update.
func WithUpdateHook(ctx context.Context, f func()) context.Context {
	return context.WithValue(ctx, updateHookKey{}, f)
}

// RunUpdateHook calls the function that [WithUpdateHook] has put into ctx, if any.
func RunUpdateHook(ctx context.Context) {
	if f, ok := ctx.Value(updateHookKey{}).(func()); ok {
		f()
	}
}
