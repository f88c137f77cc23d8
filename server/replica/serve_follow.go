package replica

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pbft-go/pbft/internal/feed"
	"github.com/pbft-go/pbft/server/execution"
)

// A follower is a client that follows a feed. The replica keeps nothing for a follower but its position. The follower's
// goroutine waits until the batch at that position has been executed, reads the next page from the history, and sends
// it. No entries are queued for followers: the executor only publishes its progress.

const (
	// Followers that are up to date all ask for the same page, so the most recent pages are briefly cached and shared.
	maxSharedPages = 8
	sharePagesFor  = time.Second
)

// feeds holds the state that a replica's followers share. The zero value is ready for use.
type feeds struct {
	mu    sync.Mutex
	head  uint64        // head is the last batch that has been executed. Only the executor changes it.
	moved chan struct{} // moved is closed when head changes. It is nil while nobody waits.
	pages []*sharedPage // pages holds the most recently requested pages, oldest first.
}

// A sharedPage is a page that one follower has requested from the executor, and that other followers may reuse.
type sharedPage struct {
	kind  feed.Kind
	from  feed.Position
	asked time.Time
	done  chan struct{} // done is closed once page and ok are set.
	page  feed.Page
	ok    bool
}

// advance publishes the last executed batch. The executor calls it after every task.
func (f *feeds) advance(n uint64) {
	if n == f.head {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.moved != nil {
		close(f.moved)
		f.moved = nil
	}
	f.head = n
}

// reached returns the last executed batch if it is at least n, and otherwise a channel to wait on.
func (f *feeds) reached(n uint64) (head uint64, moved <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.head >= n {
		return f.head, nil
	}
	if f.moved == nil {
		f.moved = make(chan struct{})
	}
	return 0, f.moved
}

// share returns the shared page at a position. If isNew is true, the caller must arrange for the page to be filled in.
func (f *feeds) share(kind feed.Kind, from feed.Position) (p *sharedPage, isNew bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	f.pages = slices.DeleteFunc(f.pages, func(p *sharedPage) bool { return now.Sub(p.asked) > sharePagesFor })
	for _, p := range f.pages {
		if p.kind == kind && p.from == from {
			return p, false
		}
	}
	p = &sharedPage{kind: kind, from: from, asked: now, done: make(chan struct{})}
	f.pages = append(slices.Delete(f.pages, 0, max(len(f.pages)+1-maxSharedPages, 0)), p)
	return p, true
}

// Follow passes the pages of a feed to send, until send fails or ctx ends.
func (b backend) Follow(ctx context.Context, kind feed.Kind, from feed.Position, send func(*feed.Page) error) error {
	for {
		head, moved := b.exec.feeds.reached(from.Batch)
		if moved != nil {
			if _, err := await(ctx, b.Replica, moved); err != nil {
				return err
			}
			continue
		}
		page, err := b.page(ctx, kind, from, head)
		if err != nil {
			return err
		}
		if err := b.withheld(); err != nil {
			return err
		}
		if err := send(page); err != nil {
			return err
		}
		from = page.Next
	}
}

// page returns the page that starts at from. That position must not be beyond head, the last executed batch.
func (b backend) page(ctx context.Context, kind feed.Kind, from feed.Position, head uint64) (*feed.Page, error) {
	if kind == feed.Heads {
		return &feed.Page{From: from, Next: feed.Position{Batch: head + 1}}, nil
	}
	p, isNew := b.exec.feeds.share(kind, from)
	if isNew && !b.exec.ask(b.o.Index, 0, func() { p.fill(b.exec.Engine) }) {
		close(p.done)
	}
	if _, err := await(ctx, b.Replica, p.done); err != nil {
		return nil, err
	}
	if !p.ok {
		return nil, errStopping
	}
	return &p.page, nil
}

// fill reads the page from the history. It runs on the executor.
func (p *sharedPage) fill(e *execution.Engine) {
	defer close(p.done)
	p.page, p.ok = e.Page(p.kind, p.from)
}
