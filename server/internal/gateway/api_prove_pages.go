package gateway

import (
	"context"
	"errors"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

// This file decides when a question about a feed is answered, and where its page ends (docs/internals/mirror.md).

const (
	// pageWait is how long a question about the end of a whole feed waits for the next batch.
	pageWait = 5 * time.Second

	// maxPromptPages is how many questions per second a replica answers before their feed.QuietPeriod has passed. Callers
	// take turns beyond that, so that many mirrors of busy prefixes get fewer and fuller pages, and leave time for writes.
	maxPromptPages = 200
)

// newPromptRate returns the rate for maxPromptPages. Its line needs no limit of its own, because each caller has a
// limited number of calls, and none of them waits for longer than feed.QuietPeriod.
func newPromptRate() callRate {
	return callRate{
		turns: cputime.NewScheduler(cputime.Limits{Share: 1, Burst: time.Second}),
		price: time.Second / maxPromptPages,
	}
}

// findPageEnd waits for the page that q asks about, if any, and records its end in q, so that signers who are further
// ahead sign the same page. If no page comes, the signers are left to say that there is nothing new. failure is the
// error of the previous attempt at q, or nil.
func (s *Server) findPageEnd(ctx context.Context, q *message.FetchSignature, failure error) error {
	kind, isPage := signedanswer.Feeds[pbftv1.Subject(q.Subject)]
	if !isPage {
		return nil
	}

	query, err := signedanswer.ParsePageQuery(pbftv1.Subject(q.Subject), q.Op)
	if err != nil {
		return api.Invalid("op", "%v", err)
	}

	ctx, cancel := context.WithCancel(api.WithCaller(ctx, q.Caller))
	defer cancel()
	defer context.AfterFunc(s.port.Leaving(), cancel)() // Otherwise every idle follower would hold up a graceful stop.

	wanted := feed.Selection{Kind: kind, Prefix: query.Prefix, Awaited: q.Number}
	from := query.From.Position
	var end feed.Position

	// Only the first attempt waits long, or the waits could add up to more than the deadline.
	switch {
	case wanted.IsNarrow():
		if failure == nil {
			s.holdQuestion(ctx, wanted, from)
		} else if errors.Is(failure, errNoAgreement) && q.Batch > 0 {
			// The peers may not have watched the prefix for as long.
			s.backend.Shorten(wanted)
		}
		end, err = s.backend.PageEnd(ctx, wanted, from)
	case failure == nil:
		end = s.awaitPageEnd(ctx, kind, from, pageWait)
	default:
		end = s.awaitPageEnd(ctx, kind, from, readTimeout)
	}

	if s.port.Leaving().Err() != nil {
		return api.ErrStopping
	}
	if end != (feed.Position{}) {
		q.Batch = end.Batch
		q.Index = end.Index
	}
	return err
}

// holdQuestion waits until a selection has an entry and the caller has a turn, but at most for feed.QuietPeriod.
func (s *Server) holdQuestion(ctx context.Context, wanted feed.Selection, from feed.Position) {
	ctx, cancel := context.WithTimeout(ctx, feed.QuietPeriod)
	defer cancel()

	s.backend.AwaitEntry(ctx, wanted, from)
	s.signing.prompt.take(ctx, turnOwner(ctx, ""))
}

// awaitPageEnd returns the end of the page of a whole feed, or the zero position if none comes in time.
func (s *Server) awaitPageEnd(
	ctx context.Context, kind feed.Kind, from feed.Position, wait time.Duration,
) (end feed.Position) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	_ = s.backend.Follow(ctx, kind, from, func(p *feed.Page) error { // Any failure recurs in the draft.
		end = p.Next
		return errEnough
	})
	return end
}
