package feed

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// askAgainAfter is how long a follower uses streams after the replicas have failed to sign a page.
const askAgainAfter = 30 * time.Second

// errUnproved matches the error of an asker that cannot go on. Streams find out what is the matter, because they
// compare what all voters have.
var errUnproved = errors.New("the replicas have not signed the page")

// An asker gets the pages of a narrow selection from one replica at a time, with the signatures of f+1 voters. The
// signatures cover a page's whole range, so a replica can no more hide an entry than invent one.
type asker struct {
	hub      *Hub
	selected Selection
	at       Cursor // at follows the last page that has been returned.
	failure  error

	// These fields describe the last question. It outlives a call of next, whose caller may look up more often than a
	// large page arrives.
	askedIn uint64      // askedIn is its term.
	answer  chan proved // answer is nil unless the question is open.
	cancel  context.CancelFunc
}

type proved struct {
	page Page
	err  error
}

func (a *asker) term() uint64 { return a.askedIn }

func (a *asker) close() {
	if a.answer != nil {
		a.cancel()
		a.answer = nil
	}
}

func (a *asker) next(ctx context.Context) (Page, error) {
	for a.failure == nil {
		if err := a.ask(ctx); err != nil {
			return Page{}, err
		}

		var got proved
		select {
		case got = <-a.answer:
			a.close()
		case <-ctx.Done():
			return Page{}, ctx.Err()
		case <-a.hub.ctx.Done():
			return Page{}, a.hub.closed
		}

		// The hub discards the page if a term has begun in the meantime, so it has to know.
		if _, err := a.hub.members(ctx); err != nil {
			return Page{}, err
		}

		switch page := got.page; {
		case got.err != nil:
			a.failure = fmt.Errorf("%w: %w", errUnproved, got.err)
		case page.Gap: // A signed gap does not say where the entries resume.
			a.failure = errUnproved
		case page.From.Before(page.Next):
			a.at = page.Resume()
			return page, nil
		}
	}
	return Page{}, a.failure
}

// ask opens a question, unless one is open.
func (a *asker) ask(ctx context.Context) error {
	m, err := a.hub.members(ctx)
	if err != nil || a.answer != nil {
		return err
	}

	question, cancel := context.WithCancel(a.hub.ctx)
	answer := make(chan proved, 1)
	from := a.at
	a.askedIn = m.term
	a.answer = answer
	a.cancel = cancel

	a.hub.start(func() {
		page, err := a.hub.src.(Prover).Prove(question, a.selected, from)
		answer <- proved{page: page, err: err}
	})
	return nil
}
