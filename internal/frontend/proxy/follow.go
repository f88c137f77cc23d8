package proxy

import (
	"context"

	"github.com/pbft-go/pbft/internal/client/private"
	"github.com/pbft-go/pbft/internal/history/feed"
)

// Follow passes on the pages of a feed that f+1 replicas have confirmed, until send fails or ctx ends.
//
// The entries keep the cluster's client ids. If the proxy's name were stripped, its client "web/alice" would be
// indistinguishable from the holder of the name "alice".
func (d *proxy) Follow(ctx context.Context, kind feed.Kind, from feed.Position, send func(*feed.Page) error) error {
	return d.Resume(ctx, feed.Selection{Kind: kind}, feed.Cursor{Position: from}, send)
}

// Resume implements backend.Resumer.
func (d *proxy) Resume(ctx context.Context, s feed.Selection, from feed.Cursor, send func(*feed.Page) error) error {
	if s.Kind == feed.Heads {
		return d.followHeads(ctx, from, send)
	}
	for page, err := range private.Of(d.o.Client).Feeds().Select(ctx, s, from) {
		if err != nil {
			return explain(err)
		}
		if err := send(&page); err != nil {
			return err
		}
	}
	return nil
}

func (d *proxy) followHeads(ctx context.Context, cursor feed.Cursor, send func(*feed.Page) error) error {
	if _, err := private.Of(d.o.Client).Feeds().Locate(ctx, cursor); err != nil {
		return explain(err)
	}

	for from := cursor.Position; ; {
		head, err := d.o.Client.AwaitBatch(ctx, from.Batch)
		if err != nil {
			return explain(err)
		}
		page := feed.Page{From: from, Next: feed.Position{Batch: head + 1}}
		if err := send(&page); err != nil {
			return err
		}
		from = page.Next
	}
}
