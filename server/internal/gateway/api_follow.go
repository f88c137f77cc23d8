package gateway

import (
	"context"
	"errors"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file finds the place at which a follower begins, and makes sure that it belongs to the cluster's history.

// follow passes the selected part of a feed to send. It refuses a dated cursor whose position may have been used
// again.
func (s *Server) follow(ctx context.Context, part feed.Selection, from feed.Cursor, send func(*feed.Page) error) error {
	// A replica that has yet to fetch the state knows of no rollback, so the first page is the time to look again.
	unsure := from.IsDated()
	if unsure {
		last, err := s.lastRollback(ctx, from)
		if err != nil && (last.Happened() || !errors.Is(err, feed.ErrOtherHistory)) {
			return err
		}
	}

	return s.backend.Select(ctx, part, from.Position, func(p *feed.Page) error {
		if !unsure && !p.Gap {
			return send(p)
		}

		last, err := s.lastRollback(ctx, from)
		if err != nil {
			return err
		}
		unsure = false
		return send(withDate(*p, last))
	})
}

// lastRollback returns what this replica knows of the rollbacks, or an error if one of them refuses the cursor.
func (s *Server) lastRollback(ctx context.Context, from feed.Cursor) (rules.Rollback, error) {
	last, err := s.backend.LastRollback(ctx)
	if reused := from.Reused(last); reused != nil {
		return last, reused
	}
	return last, err
}

// withDate returns a page whose end is dated if it is a gap.
func withDate(p feed.Page, last rules.Rollback) *feed.Page {
	if p.Gap {
		p.Stamp = feed.Dated(p.Next, last).Stamp
	}
	return &p
}

// Resume implements api.Backend.
func (b behindPort) Resume(
	ctx context.Context, part feed.Selection, from feed.Cursor, send func(*feed.Page) error,
) error {
	s := b.Server
	if !from.Stamped() {
		return s.follow(ctx, part, from, send)
	}

	// A replica stops for a seal or a restore, so it has to check a cursor only once.
	answer, err := s.port.Source().Ask(ctx, pbftv1.Subject_SUBJECT_POSITION, []byte(from.String()))
	if errors.Is(err, api.ErrCannotVouch) && part.Kind == feed.Changes { // A mirror can simply start afresh.
		return feed.OtherHistory(from)
	}
	if err != nil {
		return err
	}

	switch standing, err := signedanswer.DecodeStanding(answer.GetResult()); {
	case err != nil:
		return err
	case standing == feed.Foreign:
		return feed.OtherHistory(from)
	case standing == feed.Trimmed:
		gap := feed.GapAt(from.Position)
		last, err := s.lastRollback(ctx, from)
		if err != nil {
			return err
		}
		if err := send(withDate(gap, last)); err != nil {
			return err
		}
		from.Position = gap.Next
	}
	return s.follow(ctx, part, from, send)
}

// AnswerForStream implements api.Backend.
func (b behindPort) AnswerForStream(ctx context.Context, q *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
	s := b.Server
	op := q.GetOp()
	if len(op) == 0 {
		return s.prove(ctx, q, 0)
	}

	// A replica's stream is its own word. It cannot tell alone, however, whether a cursor is foreign or it is behind.
	q.Own = true
	out, err := s.prove(ctx, q, 0)
	own := out.GetAnswer()
	standing, _ := signedanswer.DecodeStanding(own.GetResult())
	if err != nil || (standing != feed.Foreign && !s.mayMissSeal(op)) {
		return out, err
	}

	q.Own = false
	out, err = s.prove(ctx, q, 0)
	if errors.Is(err, errNoAgreement) && hasPassed(own) {
		return nil, api.ErrCannotVouch
	}
	return out, err
}

// mayMissSeal reports whether op is a cursor from before a seal that the state does not list. If this replica has only
// fetched the sealed state, it then has no means of knowing that the seal has changed any results.
func (s *Server) mayMissSeal(op []byte) bool {
	cfg := s.config()
	cursor, err := feed.ParseCursor(string(op))
	if err != nil || !cursor.Stamped() {
		return false
	}
	return cfg.RulesVersion < rules.SealsSince && feed.IsBefore(cursor.Stamp.Era, cfg.Epoch)
}

// hasPassed reports whether an answer is about a cursor whose batch its only signer has executed.
func hasPassed(own *pbftv1.Answer) bool {
	cursor, err := feed.ParseCursor(string(own.GetOp()))
	signatures := own.GetSignatures()
	return err == nil && len(signatures) == 1 && signatures[0].GetN() >= cursor.Seen()
}
