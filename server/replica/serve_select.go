package replica

import (
	"context"
	"strconv"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/search"
)

// This file serves the followers of a prefix, for whom the replica skips the batches in which it has been quiet
// (docs/internals/mirror.md).

// watched returns the prefixes that are watched in a feed that can be filtered.
func (f *feeds) watched(kind feed.Kind) *search.Watchlist {
	if kind == feed.Events {
		return &f.topics
	}
	return &f.keys
}

// RunsKV implements gateway.Selector.
func (b served) RunsKV() bool { return b.exec.Engine.RunsKV() }

// Shorten implements gateway.Selector.
func (b served) Shorten(s feed.Selection) { b.exec.feeds.watched(s.Kind).Restart(s.Prefix) }

// AwaitEntry implements gateway.Selector.
func (b served) AwaitEntry(ctx context.Context, s feed.Selection, from feed.Position) {
	list := b.exec.feeds.watched(s.Kind)
	list.Watch(request.NameOf(api.CallerName(ctx)), s.Prefix)

	for {
		var news <-chan struct{}
		if from.Batch > s.Awaited {
			news = list.News(s.Prefix, from.Batch)
		}
		if news == nil {
			_, news = b.exec.feeds.reached(from.Batch)
		}
		if news == nil {
			return
		}

		if _, err := await(ctx, b.Replica, news); err != nil {
			return
		}
	}
}

// watchForPeer watches the prefix of a question, if it has one, because its mirror will ask again.
func (b served) watchForPeer(peer int, q *message.FetchSignature) {
	subject := pbftv1.Subject(q.Subject)
	kind, isPage := signedanswer.Feeds[subject]
	if !isPage || peer == b.o.Index {
		return
	}

	// A faulty peer could invent callers, so its prefixes have one owner, which no client's name can equal.
	if query, err := signedanswer.ParsePageQuery(subject, q.Op); err == nil {
		b.exec.feeds.watched(kind).Watch("/"+strconv.Itoa(peer), query.Prefix)
	}
}

// LastRollback implements gateway.Selector.
func (b served) LastRollback(ctx context.Context) (rules.Rollback, error) {
	return askExecutor(inBulk(ctx), b.exec, (*execution.Engine).LastRollback)
}

// PageEnd implements gateway.Selector.
func (b served) PageEnd(ctx context.Context, s feed.Selection, from feed.Position) (feed.Position, error) {
	wanted := nameOfPage(api.CallerName(ctx), s, from)
	return askExecutor(inBulk(ctx), b.exec, func(e *execution.Engine) feed.Position {
		page, _ := b.exec.longPage(wanted, e.LastExecuted())
		return page.Next
	})
}

// plainPage returns a page that ends no later than batch last, and reports false if there is none yet. Where it ends
// depends only on the whole feed. It runs on the executor.
func (x *executor) plainPage(p pageName, last uint64) (feed.Page, bool) {
	e := x.Engine
	last = min(last, e.LastExecuted())
	if visible := x.firstVisible(p); p.from.Batch < visible && p.from.Batch <= last {
		return feed.Page{From: p.from, Next: feed.Position{Batch: min(visible, last+1)}, Gap: true}, true
	}

	page, ok := x.r.seals.PageUpTo(e, p.kind, p.from, last)
	return page.WithPrefix(p.kind, p.prefix), ok
}

// firstVisible returns the first batch that the reader of a page may see.
func (x *executor) firstVisible(p pageName) uint64 {
	if p.kind != feed.Changes {
		return 0
	}
	return x.Engine.FirstVisibleChange(p.reader)
}

// longPage is like plainPage, but first skips the batches that are known to have none of the selected entries. Two
// pages that cover the same range are equal, whichever way they were made.
func (x *executor) longPage(p pageName, last uint64) (feed.Page, bool) {
	e := x.Engine
	x.feeds.advance(e) // A question may be answered right after its batch, within the same task.
	last = min(last, e.LastExecuted())

	quietTo := min(x.feeds.watched(p.kind).QuietUntil(p.prefix, p.from.Batch), last+1)
	if quietTo <= p.from.Batch || p.from.Batch < x.firstVisible(p) || x.r.seals.Precedes(e, p.from.Batch) {
		return x.plainPage(p, last)
	}

	// The signers can be told to end a page only between two batches, so a batch that fills it has to wait for the next.
	rest := p
	rest.from = feed.Position{Batch: quietTo}
	if page, ok := x.plainPage(rest, last); ok && !page.Gap && page.Next.Index == 0 {
		page.From = p.from
		return page, true
	}

	end := x.r.seals.CursorAfter(e, quietTo-1)
	if !end.Stamped() { // The history has lost the batch.
		return x.plainPage(p, last)
	}
	return feed.Page{From: p.from, Next: end.Position, Stamp: end.Stamp}, true
}
