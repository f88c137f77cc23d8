package backend

import (
	"context"

	"github.com/pbft-go/pbft/internal/history/feed"
)

// A Resumer is a Feed that outlives a seal of the cluster, and so has to keep checking a follower's history.
type Resumer interface {
	// Resume is like Follow for a cursor. It fails with feed.ErrOtherHistory whenever that turns out to be foreign.
	Resume(ctx context.Context, kind feed.Kind, from feed.Cursor, send func(*feed.Page) error) error
}
