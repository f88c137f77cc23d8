package privateapi

import (
	"context"
	"time"
)

// Locking is what the locks of package pbftkv need from a client or a session.
type Locking struct {
	ID           string        // ID is the client id.
	ExpiryMargin time.Duration // ExpiryMargin is Shared.ExpiryMargin.

	// Warn passes a warning to Shared.Warn, or else to the client's logger.
	Warn func(text string)
	// Trouble says why a call that began the given time ago may still be unanswered. It asks nobody.
	Trouble func(waited time.Duration) string
}

type renewalKey struct{}

// AsRenewal returns a context whose writes overtake the client's others, because a lock depends on them. The mark is in
// the context so that it passes through whatever a program has wrapped around its client.
func AsRenewal(ctx context.Context) context.Context {
	return context.WithValue(ctx, renewalKey{}, true)
}

// IsRenewal reports whether a context comes from AsRenewal.
func IsRenewal(ctx context.Context) bool { return ctx.Value(renewalKey{}) != nil }

type keepAliveKey struct{}

// AsKeepAlive returns a context whose writes are sent without waiting for others to join them. Unlike renewals, they
// overtake nobody, because a proxy's callers can send so many that all other writes would starve.
func AsKeepAlive(ctx context.Context) context.Context {
	return context.WithValue(ctx, keepAliveKey{}, true)
}

// IsKeepAlive reports whether a context comes from AsKeepAlive.
func IsKeepAlive(ctx context.Context) bool { return ctx.Value(keepAliveKey{}) != nil }
