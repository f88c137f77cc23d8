package replica

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
	"weak"

	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/search"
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
	audience audience
	topics   search.Watchlist
	keys     search.Watchlist

	mu    sync.Mutex
	head  uint64        // head is the last batch that has been executed. Only the executor changes it.
	moved chan struct{} // moved is closed when head changes. It is nil while nobody waits.
	pages []*sharedPage // pages holds the most recently requested pages, oldest first.
}

// A pageName says which page a follower wants.
type pageName struct {
	kind   feed.Kind
	prefix string
	from   feed.Position
	reader string // reader is the follower's name if the page depends on it.
}

func nameOfPage(reader string, s feed.Selection, from feed.Position) pageName {
	if s.Kind != feed.Changes {
		reader = ""
	}
	return pageName{kind: s.Kind, prefix: s.Prefix, from: from, reader: request.NameOf(reader)}
}

// A sharedPage is a page that one follower has requested from the executor, and that other followers may reuse.
type sharedPage struct {
	pageName
	asked time.Time
	names map[string]bool // names holds the names that have asked for it. It is guarded by feeds.mu.
	once  sync.Once
	done  chan struct{} // done is closed once the fields below are set.
	page  feed.Page
	ok    bool
	err   error // err says why the replica has no such feed.
	last  bool  // last is set if the page reached the end of the feed when it was read.
}

// advance publishes the last executed batch. The executor calls it after every task.
func (f *feeds) advance(e *execution.Engine) {
	// This is the only goroutine that writes head, so it may read it without the lock.
	n := e.LastExecuted()
	if n == f.head {
		return
	}

	for _, kind := range []feed.Kind{feed.Events, feed.Changes} {
		f.watched(kind).Advance(n, func(batch uint64, visit func(label []byte)) (feed.Era, bool) {
			return e.VisitLabels(kind, batch, visit)
		})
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

// sharePage returns the shared page at a position, or nil if the name's queue is full. Each name asks for the page in
// its own queue, and the first to get a turn fills it in, so that none waits for another's backlog.
//
// Pages from before the follower's turn are not reused. After a pause, it would otherwise get all the small pages that
// prompt followers have left behind.
func (x *executor) sharePage(name string, wanted pageName, turn time.Time) *sharedPage {
	f := &x.feeds
	f.mu.Lock()
	defer f.mu.Unlock()

	now := time.Now()
	f.pages = slices.DeleteFunc(f.pages, func(p *sharedPage) bool { return now.Sub(p.asked) > sharePagesFor })
	i := slices.IndexFunc(f.pages, func(p *sharedPage) bool {
		return p.pageName == wanted && !p.asked.Before(turn)
	})
	if i < 0 {
		p := &sharedPage{pageName: wanted, asked: now, names: map[string]bool{}, done: make(chan struct{})}
		excess := max(len(f.pages)+1-maxSharedPages, 0)
		f.pages = slices.Delete(f.pages, 0, excess)
		f.pages = append(f.pages, p)
		i = len(f.pages) - 1
	}
	p := f.pages[i]

	// A long queue must not retain pages that others have filled in, or that nobody awaits.
	w := weak.Make(p)
	if !p.names[name] && !x.askInBackground(x.Self, name, 0, func() { w.Value().fill(x) }) {
		return nil
	}
	p.names[name] = true
	return p
}

// Follow passes the pages of a feed to send, until send fails or ctx ends.
func (b served) Follow(ctx context.Context, kind feed.Kind, from feed.Position, send func(*feed.Page) error) error {
	return b.Select(ctx, feed.Selection{Kind: kind}, from, send)
}

// Select is like Follow for a part of a feed.
func (b served) Select(ctx context.Context, s feed.Selection, from feed.Position, send func(*feed.Page) error) error {
	name := api.CallerName(ctx)
	audience := &b.exec.feeds.audience
	audience.add(name, 1)
	defer audience.add(name, -1)

	var turn time.Time
	for {
		head, moved := b.exec.feeds.reached(from.Batch)
		if moved != nil {
			if _, err := await(ctx, b.Replica, moved); err != nil {
				return err
			}
			continue
		}

		shared, err := b.page(ctx, nameOfPage(name, s, from), head, turn)
		if err != nil {
			return err
		}

		// Pages are not read through askExecutor, so nothing has checked yet whether the state is in doubt.
		if err := b.withheld(); err != nil {
			return err
		}
		if err := send(&shared.page); err != nil {
			return err
		}
		from = shared.page.Next

		// A follower that is catching up gets full pages, so there is nothing to gain by making it wait.
		if !shared.last {
			continue
		}
		turn = audience.nextTurn(name, shared.asked)
		if pause := time.Until(turn); pause > 0 && !wait.Sleep(ctx, pause) {
			return ctx.Err()
		}

		if s.Prefix != "" {
			quiet, cancel := context.WithTimeout(ctx, feed.QuietPeriod)
			b.AwaitEntry(quiet, s, from)
			cancel()
		}
	}
}

// page returns a page, which must not start beyond head, the last executed batch.
func (b served) page(ctx context.Context, wanted pageName, head uint64, turn time.Time) (*sharedPage, error) {
	if wanted.kind == feed.Heads {
		page := feed.Page{From: wanted.from, Next: feed.Position{Batch: head + 1}}
		return &sharedPage{page: page, asked: time.Now(), last: true}, nil
	}

	p := b.exec.sharePage(api.CallerName(ctx), wanted, turn)
	if p == nil {
		return nil, errStopping
	}

	if _, err := await(ctx, b.Replica, p.done); err != nil {
		return nil, err
	}
	if !p.ok {
		return nil, cmp.Or(p.err, errStopping)
	}
	return p, nil
}

// fill reads the page from the history, unless p is nil or has been filled in. It runs on the executor.
func (p *sharedPage) fill(x *executor) {
	if p != nil {
		e := x.Engine
		p.once.Do(func() {
			defer close(p.done)
			if p.kind == feed.Changes {
				if p.err = cannotMirror(e.CheckChanges()); p.err != nil {
					return
				}
			}

			p.page, p.ok = x.longPage(p.pageName, e.LastExecuted())
			p.last = p.page.Next.Batch > e.LastExecuted()
		})
	}
}
