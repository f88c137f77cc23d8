package api

import (
	"context"
	"time"
)

const (
	// defaultWait is how long a call without a deadline waits for f+1 replies. It is longer than a view change takes.
	defaultWait = 10 * time.Second
	// MaxWait bounds the deadlines that callers set.
	MaxWait = 60 * time.Second
)

// maxHeadStart bounds the time by which an answer precedes the caller's deadline.
const maxHeadStart = time.Second

// MinOverloadPause is the shortest time that a caller is asked to wait after a refusal for overload.
const MinOverloadPause = 200 * time.Millisecond

// Deadline returns when a call stops waiting: after at most MaxWait if it has a deadline, and otherwise after
// defaultWait. If early is set, that is a little before the caller's deadline. A gRPC client stops listening then, and
// would never see the error that holds its request's identity.
func Deadline(ctx context.Context, early bool) time.Time {
	now := time.Now()
	deadline, ok := ctx.Deadline()
	if !ok {
		return now.Add(defaultWait)
	}

	left := deadline.Sub(now)
	if early {
		left -= min(left/5, maxHeadStart)
	}
	return now.Add(min(left, MaxWait))
}

// WithWait returns a context that ends when a call stops waiting.
func WithWait(ctx context.Context) (context.Context, context.CancelFunc) {
	// A timer for the caller's own deadline could fire before that of ctx, whose error would then be missing.
	if _, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, MaxWait)
	}
	return context.WithTimeout(ctx, defaultWait)
}

// Ask queries the backend within the call's deadline.
func Ask[T any](ctx context.Context, ask func(context.Context) (*T, error)) (*T, error) {
	ctx, cancel := WithWait(ctx)
	defer cancel()

	out, err := ask(ctx)
	if err != nil {
		return nil, Unavailable(ctx, err)
	}
	return out, nil
}
