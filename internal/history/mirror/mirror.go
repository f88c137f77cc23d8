// Package mirror keeps a caller's copy of the entries under a prefix, and reads and lists entries directly
// (docs/internals/mirror.md).
//
// No replica holds a snapshot for it. A mirror notes the current position, reads the entries in pages that each show
// some later batch, and then passes on the changes from that position. Once those have reached the last page's batch,
// each key that has changed has its final value, and every other key had one value throughout.
package mirror

import (
	"context"
	"errors"
	"iter"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
)

// A Kind says what the caller must do with an item. Its values are those of pbft.v1.MirrorItemKind.
type Kind int

// These are the kinds of items.
const (
	Reset Kind = iota + 1
	Put
	Delete
	Synced
)

// These are the reasons for a Reset.
const (
	ReasonNew          = "new"
	ReasonOtherCluster = "other_cluster"
	ReasonOtherPrefix  = "other_prefix"
	ReasonOtherHistory = "other_history"
	ReasonTrimmed      = "trimmed"
)

// An Item is one step in keeping a copy. Its fields are those of pbft.v1.MirrorItem.
type Item struct {
	Kind       Kind
	Key, Value []byte
	Batch      uint64
	Mark       string
	Reason     string
}

// Bytes returns the approximate size of the item, in bytes.
func (it *Item) Bytes() int {
	const overhead = 128
	return overhead + len(it.Key) + len(it.Value)
}

// An Asker gives answers that its caller can believe.
type Asker interface {
	// Ask returns the answer to a question of SUBJECT_POSITION, SUBJECT_STATE or SUBJECT_CHANGES.
	Ask(ctx context.Context, subject pbftv1.Subject, op []byte) (*pbftv1.Answer, error)
}

// A Source gives a mirror answers and pages that it can believe.
type Source interface {
	Asker
	// Changes yields the pages of a selection of feed.Changes, as feed.Hub.Select does.
	Changes(ctx context.Context, s feed.Selection, from feed.Cursor) iter.Seq2[feed.Page, error]
}

// MayPass reports whether a Source should ask again after an error from ClusterService.Prove.
func MayPass(err error) bool {
	switch status.Code(err) {
	case codes.InvalidArgument, codes.FailedPrecondition, codes.Unauthenticated, codes.PermissionDenied,
		codes.Unimplemented:
		return false
	default:
		return true
	}
}

// Pauses returns the pauses between the attempts at a question or a copy.
func Pauses() wait.Backoff { return wait.Backoff{First: 100 * time.Millisecond, Max: 5 * time.Second} }

// Locate asks where a cursor stands. It fails if a rollback may have used the position of a dated one again.
func Locate(ctx context.Context, src Asker, c feed.Cursor) (feed.Standing, error) {
	answer, err := src.Ask(ctx, pbftv1.Subject_SUBJECT_POSITION, []byte(c.String()))
	if err != nil {
		return 0, err
	}

	standing, err := signedanswer.DecodeStanding(answer.GetResult())
	if standing == feed.Foreign && c.IsDated() {
		err = signedanswer.DecodeReused(answer.GetResult(), c.Position)
	}
	return standing, err
}

// Now returns the cursor that follows every write that has been answered so far, and the cluster's id.
func Now(ctx context.Context, src Asker) (now feed.Cursor, cluster []byte, err error) {
	answer, err := src.Ask(ctx, pbftv1.Subject_SUBJECT_POSITION, nil)
	if err != nil {
		return now, nil, err
	}

	page, err := signedanswer.DecodePage(answer.GetResult(), feed.Cursor{})
	return page.Resume(), answer.GetClusterId(), err
}

// explainWait is how long a mirror waits to learn the reason for a gap.
const explainWait = 10 * time.Second

var (
	errTrimmed = errors.New("the changes are no longer kept")
	errDone    = errors.New("the caller has its copy")
)

// A run is the state of one call of Run.
type run struct {
	Request
	src  Source
	send func([]Item) error

	cluster []byte
	target  feed.Cursor // target is the earliest cursor at which the copy may be declared synced.
	checked feed.Era    // checked is the era of the last page for which a fresh copy's target has been located.
	fresh   bool        // fresh is set until the changes have reached the target of a fresh copy.

	marked   feed.Position // marked is that of the last Synced, or zero if the copy has had none.
	markedAt time.Time

	// open is the last change that was passed on, until its batch is complete.
	open *feed.Entry
	// postponed is a cursor that the copy has reached without a change, and whose Synced is not due yet. Such marks are
	// at least feed.QuietPeriod apart, because each of them costs the caller a write.
	postponed *feed.Cursor

	items []Item // items holds what has not been sent, and bytes is its size.
	bytes int
}

// Run passes items to send until that or the source fails, or until a request with Once has been served. The receiver
// may keep the items, but must not modify their bytes.
func Run(ctx context.Context, src Source, request Request, send func([]Item) error) error {
	r := &run{Request: request, src: src, send: send}
	pauses := Pauses()
	for reason := ""; ; {
		err := r.attempt(ctx, reason)
		switch {
		case errors.Is(err, errDone):
			return nil
		case errors.Is(err, errTrimmed):
			reason = ReasonTrimmed
		case errors.Is(err, feed.ErrOtherHistory):
			reason = ReasonOtherHistory
		default:
			return err
		}

		// If the history is too short for a whole copy, the attempts must not follow each other without a break.
		if r.marked != (feed.Position{}) {
			pauses.Reset()
		}
		if !pauses.Sleep(ctx) {
			return ctx.Err()
		}
	}
}

// attempt keeps the copy for as long as it can. It continues the caller's copy unless there is a reason not to.
func (r *run) attempt(ctx context.Context, reason string) (err error) {
	r.marked = feed.Position{}
	r.fresh = false
	r.open = nil
	r.postponed = nil
	if r.target, r.cluster, err = Now(ctx, r.src); err != nil {
		return err
	}

	from := r.target
	if reason == "" {
		reason = r.staleFor(r.markAt(from, r.cluster))
	}
	if reason == "" {
		from = r.from.Cursor
	} else if err := r.copyEntries(ctx, reason); err != nil {
		return err
	}

	if from.Position == r.target.Position && from.Stamp.Matches(r.target.Stamp) {
		if err := r.sync(r.target); err != nil {
			return err
		}
	}
	return r.follow(ctx, from)
}

// copyEntries sends a Reset and the entries, and moves the target to the last page's batch.
func (r *run) copyEntries(ctx context.Context, reason string) error {
	// The Reset leaves only with the first page, so that a refusal costs the caller no copy.
	r.items = []Item{{Kind: Reset, Reason: reason}}
	r.bytes = 0

	first := r.target
	pages, stop := readAhead(ctx, func(ctx context.Context) iter.Seq2[signedanswer.StatePage, error] {
		return r.statePages(ctx, first)
	})
	defer stop()

	for {
		next := <-pages
		if next.err != nil {
			return next.err
		}

		for key, value := range next.page.Entries {
			if err := r.add(Item{Kind: Put, Key: key, Value: value}); err != nil {
				return err
			}
		}

		if next.page.Next == nil {
			r.target = next.page.At
			r.fresh = r.target.Position != first.Position
			r.checked = first.Stamp.Era
			return nil
		}
	}
}

// statePages yields the pages of the entries, none of which is older than the one before, or than the given cursor.
func (r *run) statePages(ctx context.Context, after feed.Cursor) iter.Seq2[signedanswer.StatePage, error] {
	return func(yield func(signedanswer.StatePage, error) bool) {
		q := signedanswer.StateQuery{After: after, Prefix: r.prefix, Start: []byte(r.prefix)}
		for {
			var page signedanswer.StatePage
			answer, err := r.src.Ask(ctx, pbftv1.Subject_SUBJECT_STATE, q.Op())
			if err == nil {
				page, err = signedanswer.DecodeState(answer.GetResult(), &q)
			}
			if !yield(page, err) || page.Next == nil {
				return
			}

			q.After = page.At
			q.Start = page.Next
		}
	}
}

// follow passes on the changes from a cursor.
func (r *run) follow(ctx context.Context, from feed.Cursor) error {
	wanted := feed.Selection{Kind: feed.Changes, Prefix: r.prefix, Awaited: r.target.Seen()}
	pages, stop := readAhead(ctx, func(ctx context.Context) iter.Seq2[feed.Page, error] {
		return r.src.Changes(ctx, wanted, from)
	})
	defer stop()

	for {
		if err := r.flush(); err != nil {
			return err
		}

		var due <-chan time.Time
		if r.postponed != nil {
			due = time.After(feed.QuietPeriod - time.Since(r.markedAt))
		}

		var err error
		select {
		case next := <-pages:
			err = next.err
			if err == nil {
				err = r.check(ctx, &next.page)
			}
			if err == nil {
				err = r.pass(&next.page)
			}
		case <-due:
			err = r.sync(*r.postponed)
		}
		if err != nil {
			return err
		}
	}
}

// check returns an error unless a page of changes continues the copy.
func (r *run) check(ctx context.Context, p *feed.Page) error {
	if p.Gap {
		return r.explainGap(ctx, p.From)
	}

	// A seal may have dropped the batch of the last entries, and kept the one from which the changes are followed.
	// A replica that is too old may report no gap in that case, and its signed pages do not give it away.
	reaches := p.Next.Seen() >= r.target.Seen()
	if !r.fresh || (!reaches && p.Stamp.Era == r.checked) {
		return nil
	}
	r.fresh = !reaches
	r.checked = p.Stamp.Era

	answer, err := r.src.Ask(ctx, pbftv1.Subject_SUBJECT_POSITION, []byte(r.target.String()))
	if err != nil {
		return err
	}
	switch standing, err := signedanswer.DecodeStanding(answer.GetResult()); {
	case err != nil, standing == feed.Within:
		return err
	case standing == feed.Trimmed:
		return errTrimmed
	default:
		return feed.OtherHistory(r.target)
	}
}

// explainGap returns the error for a gap in the changes. Only a signed page says whether a seal has caused it.
func (r *run) explainGap(ctx context.Context, at feed.Position) error {
	ctx, cancel := context.WithTimeout(ctx, explainWait)
	defer cancel()

	from := feed.Cursor{Position: at}
	answer, err := r.src.Ask(ctx, pbftv1.Subject_SUBJECT_CHANGES, signedanswer.PageOp(from, r.prefix))
	if err != nil { // The copy starts afresh in any case, and any lasting error will recur.
		return errTrimmed
	}

	page, err := signedanswer.DecodePage(answer.GetResult(), from)
	if err == nil && page.Gap && page.Stamp.Era != 0 {
		return feed.OtherHistory(from)
	}
	return errTrimmed
}

// pass adds the changes of a page, with a Synced after each of their batches.
func (r *run) pass(p *feed.Page) error {
	r.postponed = nil
	for i := range p.Entries {
		change := &p.Entries[i]
		if err := r.reach(change.Batch); err != nil {
			return err
		}

		item := Item{Kind: Delete, Key: change.Op}
		if change.Topic == feed.Put {
			item = Item{Kind: Put, Key: change.Op, Value: change.Value}
		}
		if err := r.add(item); err != nil {
			return err
		}
		r.open = change
	}

	if err := r.reach(p.Next.Batch); err != nil || p.Next.Index > 0 {
		return err
	}

	if r.marked == (feed.Position{}) || time.Since(r.markedAt) >= feed.QuietPeriod {
		return r.sync(p.Resume())
	}
	if p.Next != r.marked {
		r.postponed = new(p.Resume())
	}
	return nil
}

// reach adds the Synced for the last change, unless that belongs to the given batch.
func (r *run) reach(batch uint64) error {
	open := r.open
	if open == nil || open.Batch == batch {
		return nil
	}

	r.open = nil
	return r.sync(feed.Cursor{Position: feed.Position{Batch: open.Batch + 1}, Stamp: open.Stamp()})
}

// sync adds a Synced for a cursor between two batches, unless it is too early or has one already.
func (r *run) sync(at feed.Cursor) error {
	r.postponed = nil
	if at.Before(r.target.Position) || at.Position == r.marked {
		return nil
	}

	r.marked = at.Position
	r.markedAt = time.Now()
	err := r.add(Item{Kind: Synced, Batch: at.Seen(), Mark: r.markAt(at, r.cluster).String()})
	if err != nil || !r.Once {
		return err
	}

	if err := r.flush(); err != nil {
		return err
	}
	return errDone
}

func (r *run) add(item Item) error {
	r.items = append(r.items, item)
	r.bytes += item.Bytes()
	if r.bytes < feed.PageBytes {
		return nil
	}
	return r.flush()
}

func (r *run) flush() error {
	items := r.items
	if len(items) == 0 {
		return nil
	}

	r.items = make([]Item, 0, len(items))
	r.bytes = 0
	return r.send(items)
}
