package feed

import (
	"context"
	"errors"
	"time"
)

// Streams carry plain positions, so that followers can share them. Each follower therefore makes sure for itself that
// its cursor is still in the cluster's history: when it begins, and whenever the era changes, as it does in a seal.

// epochCheck is how often a follower that gets no pages looks for a new epoch. After a seal, it may be waiting far
// beyond the head.
const epochCheck = 2 * time.Second

var errNoPage = errors.New("no page has arrived")

// Locate returns the standing of a cursor, or ErrOtherHistory if it is Foreign.
func (h *Hub) Locate(ctx context.Context, c Cursor) (Standing, error) {
	if !c.Stamped() {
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
	var page Page
	for arrived := false; !arrived || f.suspect; {
		if f.suspect {
			standing, err := f.hub.Locate(ctx, from)
			if err != nil {
				return Page{}, err
			}
			f.suspect = false
			if standing == Trimmed {
				page = GapAt(from.Position)
				arrived = true
			}
			continue
		}

		var err error
		page, err = f.nextSoon(ctx)
		if errors.Is(err, errNoPage) {
			err = f.watchEpoch(ctx)
		} else {
			arrived = true
			f.suspect = page.Resume().Stamped() && page.Stamp.Era != f.stamp.Era
		}
		if err != nil {
			return Page{}, err
		}
	}

	f.at = page.Next
	f.stamp = page.Stamp
	return page, nil
}

// nextSoon is like next, but returns errNoPage after epochCheck if the follower has a history to lose.
func (f *follower) nextSoon(ctx context.Context) (Page, error) {
	if f.stamp.Era == 0 {
		return f.next(ctx)
	}

	soon, cancel := context.WithTimeout(ctx, epochCheck)
	defer cancel()
	page, err := f.next(soon)
	if err != nil && soon.Err() != nil && ctx.Err() == nil { // Any other error will recur.
		return Page{}, errNoPage
	}
	return page, err
}

// watchEpoch makes the cursor suspect, once for each epoch that has begun after it.
func (f *follower) watchEpoch(ctx context.Context) error {
	m, err := f.hub.src.Members(ctx)
	if err != nil {
		return err
	}

	f.suspect = m.Epoch != f.epoch && uint32(m.Epoch) != uint32(f.stamp.Era)
	f.epoch = m.Epoch
	return nil
}
