package gateway

import (
	"context"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A Resumer is a Feed that outlives a seal of the cluster, and so has to keep checking a follower's history.
type Resumer interface {
	// Resume is like Selector.Select for a cursor. It fails with feed.ErrOtherHistory whenever that turns out to be
	// foreign.
	Resume(ctx context.Context, s feed.Selection, from feed.Cursor, send func(*feed.Page) error) error
}

// A Selector is a replica that filters its feeds, and knows cheaply which prefixes have been quiet.
type Selector interface {
	// Select is like Feed.Follow for a part of a feed.
	Select(ctx context.Context, s feed.Selection, from feed.Position, send func(*feed.Page) error) error
	// AwaitEntry waits until the page at a position may have a selected entry or has been awaited, or until ctx ends.
	AwaitEntry(ctx context.Context, s feed.Selection, from feed.Position)
	// PageEnd returns the end of the page at a position, or the zero position if there is nothing new.
	PageEnd(ctx context.Context, s feed.Selection, from feed.Position) (feed.Position, error)
	// Shorten makes the selection's pages about past batches as short as those of a replica that has never watched it.
	Shorten(s feed.Selection)
	// LastRollback returns what the replica's state says about the positions that may have been used twice.
	LastRollback(ctx context.Context) (rules.Rollback, error)

	// RunsKV reports whether the application is exactly kv, which lets every reader read every entry.
	RunsKV() bool
}
