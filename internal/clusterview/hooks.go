package clusterview

import (
	"context"

	"github.com/pbft-go/pbft/internal/membership"
)

// Shared holds what a command shares with a client, so that it connects to each replica only once.
type Shared struct {
	// Pool holds the connections. If it is nil, the client has its own.
	Pool *membership.Pool

	// View, if it is not nil, is used by all administrative calls, which then must not run concurrently. The calls update
	// it, so the command sees whatever they have learned.
	View *View

	// Linger makes Close wait a moment for late replies, which may be false.
	Linger bool
}

// These functions let other packages of this module reach into package pbftclient without adding internal types to its
// API. That package imports this one and sets them, which is why they cannot name its types.
var (
	// Share modifies options, which is a *pbftclient.Options, so that a client created from it uses shared.
	Share func(options any, shared Shared)

	// Open returns a View of the cluster of client, a *pbftclient.Client, and a context that also ends when the client
	// is closed. The caller must call done when it has finished with both.
	Open func(ctx context.Context, client any) (_ context.Context, v *View, done func(), err error)
)
