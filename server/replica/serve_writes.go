package replica

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/cputime"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/gateway"
)

// This file answers questions about the writes of a key, for which the history has no index (docs/internals/mirror.md).

const (
	// writeSearchShare is the reciprocal of the share of the time that all searches get while the replica is busy.
	writeSearchShare = 10
	// writeSearchTime is how long one question may search. If that is too short, the next one continues its page.
	writeSearchTime = 8 * time.Second

	// These limits on the open questions bound the pages in memory. A question that exceeds one is refused.
	maxSearchesOfName  = 16
	maxSearchesOfAsker = 128

	// The latest searches are kept for a while, because a slow page is asked for again, and through other replicas too.
	// Starting each of those questions afresh would make it slower still.
	maxKeptSearches = 32
	keepSearchesFor = 10 * time.Second
)

// writeSearches holds what the searches for the writes of keys share.
type writeSearches struct {
	steps *cputime.Scheduler
	kept  []*writeSearch // kept is in the order of the last use. Only the executor uses it.

	mu   sync.Mutex
	open map[searcher]int
}

// A searcher is a replica that asks, together with a caller's name or, for the total of its questions, without one.
type searcher struct {
	asker int
	name  string
	total bool
}

// A writeSearch is the search for one page. Any question that awaits the page advances it, in its own turns, so none
// depends on another's. Only the executor changes it.
type writeSearch struct {
	*execution.WriteSearch
	op       string
	era      feed.Era  // era is the one that a seal has given to the page's batches, or 0.
	advanced time.Time // advanced is the time of the last step.
	complete bool
}

// admit counts a question, unless it exceeds a limit. The caller must call release once the question is answered.
func (w *writeSearches) admit(asker int, name string) (release func(), ok bool) {
	own := searcher{asker: asker, name: name}
	all := searcher{asker: asker, total: true}
	count := func(delta int) {
		for _, who := range []searcher{own, all} {
			if w.open[who] += delta; w.open[who] == 0 {
				delete(w.open, who)
			}
		}
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.open[own] >= maxSearchesOfName || w.open[all] >= maxSearchesOfAsker {
		return nil, false
	}
	if w.open == nil {
		w.open = map[searcher]int{}
	}
	count(1)

	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		count(-1)
	}, true
}

// find returns the kept search for a question's op, or nil.
func (w *writeSearches) find(op []byte) *writeSearch {
	w.kept = slices.DeleteFunc(w.kept, func(s *writeSearch) bool { return time.Since(s.advanced) > keepSearchesFor })
	if i := slices.IndexFunc(w.kept, func(s *writeSearch) bool { return s.op == string(op) }); i >= 0 {
		return w.kept[i]
	}
	return nil
}

// advance takes the next step of a search, unless another question has completed it.
func (w *writeSearches) advance(e *execution.Engine, s *writeSearch) {
	if s.complete {
		return
	}
	s.complete = s.Step(e)
	s.advanced = time.Now()

	// A gap may be refilled at any moment, and a page that ends with a huge value takes too much room.
	w.kept = slices.DeleteFunc(w.kept, func(other *writeSearch) bool { return other == s })
	if !s.Gap && s.Bytes() <= 2*feed.PageBytes {
		w.kept = append(slices.Delete(w.kept, 0, max(len(w.kept)+1-maxKeptSearches, 0)), s)
	}
}

var errManySearches = status.Errorf(codes.ResourceExhausted, "a replica runs at most %d searches of the history "+
	"for one client, and %d in all; wait for some of them to finish", maxSearchesOfName, maxSearchesOfAsker)

// draftWrites completes the draft for SUBJECT_WRITES, and passes it to done. It runs on the executor, but searches the
// history in the background.
func (b served) draftWrites(asker int, d *gateway.Draft, q *message.FetchSignature, done func(*gateway.Draft)) {
	search, result, err := b.beginSearch(q.Op)
	if search == nil {
		d.Err = err
		b.setAnswer(d, q, "", result)
		done(d)
		return
	}

	release, ok := b.exec.searches.admit(asker, request.OwnerOf(q.Caller))
	if !ok {
		d.Err = errManySearches
		done(d)
		return
	}

	go func() {
		d.Err = b.exec.completeSearch(b.searcherName(asker, q), search, func(page feed.Page) {
			// Replicas lack different batches, so the asker says where its own gap ends.
			if page.Gap && page.From.Batch < q.Batch {
				page.Next.Batch = min(page.Next.Batch, q.Batch)
			}
			b.setAnswer(d, q, "", signedanswer.EncodeStamped(page))
		})
		release()
		done(d)
	}()
}

// beginSearch returns the search that answers a question, or else the result if it needs none. It runs on the executor.
func (b served) beginSearch(op []byte) (search *writeSearch, result []byte, err error) {
	e := b.exec.Engine
	q, err := signedanswer.ParseWritesQuery(op)
	if err != nil {
		return nil, nil, err
	}
	if err := e.CheckWrites(); err != nil {
		return nil, nil, status.Error(codes.FailedPrecondition, err.Error())
	}

	switch standing := b.seals.Locate(e, q.From); {
	case standing == feed.Foreign:
		return nil, signedanswer.EncodeStanding(q.From, standing), nil
	case q.Last > e.LastExecuted(): // Otherwise the batches to come would pass for a gap.
		return nil, nil, errNotCurrent
	case q.From.Batch > q.Last:
		return nil, signedanswer.EncodeNow(q.From), nil
	case standing == feed.Trimmed:
		return nil, signedanswer.EncodeStamped(feed.GapAt(q.From.Position)), nil
	}

	if search = b.exec.searches.find(op); search == nil {
		era, last := b.seals.Era(e, q.From.Batch, q.Last)
		search = &writeSearch{WriteSearch: execution.NewWriteSearch(q.Key, q.From.Position, last), op: string(op), era: era}
	}
	return search, nil, nil
}

// page returns the result of a complete search. That no longer changes, so any goroutine may read it.
func (s *writeSearch) page() feed.Page {
	page := s.Page
	if s.era != 0 && !page.Gap {
		page.Stamp.Era = s.era
	}
	return page
}

// completeSearch takes steps, each in the caller's turn, until it can pass the search's page to use. The caller pays
// for that too, or it could have a large page that is kept encoded and hashed again and again.
func (x *executor) completeSearch(caller string, s *writeSearch, use func(feed.Page)) error {
	ctx, cancel := context.WithTimeout(context.Background(), writeSearchTime)
	defer cancel()

	type outcome struct {
		complete bool
		err      error
		took     time.Duration
	}
	step := func(e *execution.Engine) (o outcome) {
		began := time.Now()
		x.searches.advance(e, s)
		if o.complete = s.complete; o.complete && s.Gap {
			o.err = awaitsRefill(e.HistoryStatus(), archive.Span(s.From.Batch, s.Next.Batch-1))
		}
		o.took = time.Since(began)
		return o
	}

	// A turn cannot be cancelled, or else a caller could avoid paying for it.
	var last outcome
	turn := func() (took time.Duration, err error) {
		last, err = askExecutor(context.Background(), x, step)
		began := time.Now()
		if err == nil && last.complete {
			use(s.page())
		}
		return last.took + time.Since(began), err
	}

	for !last.complete {
		if err := x.searches.steps.Do(ctx, caller, turn); err != nil {
			return status.Errorf(codes.Unavailable,
				"this replica has not finished searching its history, and continues if you ask again: %v", err)
		}
	}
	return last.err
}
