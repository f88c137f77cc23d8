package proxy

import (
	"cmp"
	"context"
	"iter"
	"net/http"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/history/feed"
)

// isStream reports whether a request may be for a feed.
func isStream(r *http.Request) bool { return r.Method == http.MethodGet }

// Follow passes on the pages of a feed that f+1 replicas have confirmed, until send fails or ctx ends.
//
// The entries keep the cluster's client ids. If the proxy's name were stripped, its client "web/alice" would be
// indistinguishable from the holder of the name "alice".
func (d *proxy) Follow(ctx context.Context, kind feed.Kind, from feed.Position, send func(*feed.Page) error) error {
	return d.Resume(ctx, feed.Selection{Kind: kind}, feed.Cursor{Position: from}, send)
}

// Resume implements gateway.Resumer.
func (d *proxy) Resume(ctx context.Context, s feed.Selection, from feed.Cursor, send func(*feed.Page) error) error {
	// The follower's own errors say nothing about the key.
	var unsent error
	err := d.ask(ctx, func(client *pbftclient.Client) error {
		pages := heads(ctx, client, from)
		if s.Kind != feed.Heads {
			pages = private.Of(client).Feeds().Select(ctx, s, from)
		}

		for page, err := range pages {
			if err != nil {
				return err
			}
			if unsent = send(&page); unsent != nil {
				break
			}
		}
		return nil
	})
	return cmp.Or(unsent, explain(err))
}

// heads yields an empty page whenever the cluster has executed further batches.
func heads(ctx context.Context, client *pbftclient.Client, cursor feed.Cursor) iter.Seq2[feed.Page, error] {
	return func(yield func(feed.Page, error) bool) {
		if _, err := private.Of(client).Feeds().Locate(ctx, cursor); err != nil {
			yield(feed.Page{}, err)
			return
		}

		for from := cursor.Position; ; {
			head, err := client.AwaitBatch(ctx, from.Batch)
			page := feed.Page{From: from, Next: feed.Position{Batch: head + 1}}
			if !yield(page, err) || err != nil {
				return
			}
			from = page.Next
		}
	}
}
