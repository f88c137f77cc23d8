package feed

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// Streams carry plain positions, so that followers can share them. Each follower therefore makes sure for itself that
// its cursor is still in the cluster's history: when it begins, and whenever there may have been a seal.

// termCheck is how often a follower that gets no pages looks for a new term. After a seal, it may be waiting far beyond
// the head.
const termCheck = 2 * time.Second

var errNoPage = errors.New("no page has arrived")

// A term is a period without a seal. It ends with the epoch, or once f+1 voters have connected again.
type term struct {
	number             uint64 // number counts the terms from 1.
	epoch, reconnected uint64
}

// members returns the source's members. If they begin a term, the hub forgets what it knows about the history. The
// caller must not hold h.mu.
func (h *Hub) members(ctx context.Context) (Members, error) {
	m, err := h.src.Members(ctx)
	if err != nil {
		return m, err
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	// Another call may have overtaken this one, so only later members count.
	later := cmp.Or(cmp.Compare(m.Epoch, h.term.epoch), cmp.Compare(m.Reconnected, h.term.reconnected)) > 0
	if later || h.term.number == 0 {
		h.term = term{number: h.term.number + 1, epoch: m.Epoch, reconnected: m.Reconnected}
		for _, r := range h.runs {
			r.recent = nil
			r.bytes = 0
		}
		if h.heads != nil {
			h.heads.known = false
		}
	}

	if _, proves := h.src.(Prover); proves && m.Keyed {
		h.mayAsk = askingRunsPerVoter * m.Voters.Len()
	}

	m.term = h.term.number
	return m, nil
}

// Locate returns the standing of a cursor, or ErrOtherHistory if it is Foreign.
func (h *Hub) Locate(ctx context.Context, c Cursor) (Standing, error) {
	if c.isPlain() {
		return Within, nil
	}

	standing, err := h.src.Locate(ctx, c)
	if err == nil && standing == Foreign {
		err = OtherHistory(c)
	}
	return standing, err
}

// nextInHistory is like next, but returns only a page that continues the follower's history.
func (f *follower) nextInHistory(ctx context.Context) (Page, error) {
	from := Cursor{Position: f.at, Stamp: f.stamp}
	page, err := f.nextAfter(ctx, from)
	for errors.Is(err, errNoPage) {
		f.at = from.Position
		page, err = f.nextAfter(ctx, from)
	}
	if err != nil {
		return Page{}, err
	}

	f.at = page.Next
	f.stamp = page.Resume().Checked().Stamp
	return page, nil
}

// nextAfter makes one attempt at nextInHistory, and returns errNoPage if another one is needed.
func (f *follower) nextAfter(ctx context.Context, from Cursor) (Page, error) {
	page, err := f.nextInTerm(ctx, from)
	if err != nil {
		return Page{}, err
	}

	// Another era may be the first sign of a seal.
	if page.Resume().Stamped() && page.Stamp.Era != from.Stamp.Era {
		standing, err := f.hub.Locate(ctx, from)
		if err != nil {
			return Page{}, err
		}
		if standing == Trimmed {
			page = GapAt(from.Position)
		}
	}

	if page.Gap {
		return f.completeGap(ctx, page)
	}
	return page, nil
}

// completeGap extends a gap by those that follow it immediately, and dates its end.
func (f *follower) completeGap(ctx context.Context, gap Page) (Page, error) {
	f.at = gap.Next
	gap.Next = f.skipGaps(ctx)
	end, err := f.date(ctx, gap.Next)
	if err != nil {
		return Page{}, err
	}
	gap.Stamp = end.Stamp

	// A rollback in the meantime would have given its date to a follower that has not been checked against it.
	m, err := f.hub.members(ctx)
	if err == nil && m.term != f.located {
		err = errNoPage
	}
	return gap, err
}

// date returns the cursor for the end of a gap. A mirror starts afresh there, and must not wait long for a date that it
// will not use. Without one, the cursor is at worst refused needlessly.
func (f *follower) date(ctx context.Context, end Position) (Cursor, error) {
	if f.Kind != Changes {
		return f.hub.Date(ctx, end)
	}

	soon, cancel := context.WithTimeout(ctx, termCheck)
	defer cancel()
	c, err := f.hub.Date(soon, end)
	if expiredAlone(soon, ctx) {
		return c, nil
	}
	return c, err
}

// nextInTerm locates the follower's cursor if a term has begun, and returns the next page of that term, or errNoPage.
func (f *follower) nextInTerm(ctx context.Context, from Cursor) (Page, error) {
	m, err := f.hub.members(ctx)
	if err != nil {
		return Page{}, err
	}

	if m.term != f.located {
		standing, err := f.locate(ctx, from)
		if err != nil {
			return Page{}, err
		}
		f.located = m.term
		if standing == Trimmed {
			return GapAt(from.Position), nil
		}
	}

	page, err := f.nextSoon(ctx)
	if err == nil && f.served != f.located {
		return Page{}, errNoPage
	}
	return page, err
}

// locate returns the standing of the follower's cursor. The replicas may never agree on what a seal has changed, but
// they all report a gap in the changes before it. A mirror needs no more than that, so it does not wait for them.
func (f *follower) locate(ctx context.Context, from Cursor) (Standing, error) {
	if f.Kind != Changes {
		return f.hub.Locate(ctx, from)
	}

	for patience := termCheck; ; patience *= 2 {
		soon, cancel := context.WithTimeout(ctx, patience)
		standing, err := f.hub.Locate(soon, from)
		late := err != nil && expiredAlone(soon, ctx)
		cancel()
		if !late {
			return standing, err
		}

		page, err := f.nextSoon(ctx)
		f.at = from.Position
		if err == nil && page.Gap {
			return Trimmed, nil
		}
	}
}

// nextSoon waits for the next page, but gives up with errNoPage after termCheck. The caller then looks for a seal,
// after which the page might never come.
func (f *follower) nextSoon(ctx context.Context) (Page, error) {
	if f.stamp == (Stamp{}) {
		return f.next(ctx) // The follower's cursor names no history, so no seal can invalidate it.
	}

	soon, cancel := context.WithTimeout(ctx, termCheck)
	defer cancel()
	page, err := f.next(soon)
	if err != nil && expiredAlone(soon, ctx) {
		return Page{}, errNoPage // If the error had another cause, the next attempt will meet it again.
	}
	return page, err
}

// expiredAlone reports whether a context with a timeout has ended while its parent has not.
func expiredAlone(child, parent context.Context) bool {
	return child.Err() != nil && parent.Err() == nil
}
