package gateway

import (
	"context"
	"crypto/rand"
	"errors"
	"math"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/mirror"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file finds the place at which a follower begins, and makes sure that it belongs to the cluster's history.

// A feedQuery is what a follower has asked for.
type feedQuery struct {
	kind      feed.Kind
	prefix    string
	from      feed.Cursor
	fromNow   bool
	unchecked bool // unchecked is set if a plain position comes from a client, which checks its followers itself.
	heartbeat time.Duration
}

// parseStart sets the place at which the follower begins, from its text.
func (q *feedQuery) parseStart(text string) (err error) {
	if q.fromNow = strings.EqualFold(strings.TrimSpace(text), feed.Now); !q.fromNow {
		q.from, err = feed.ParseCursor(text)
	}
	return err
}

// isHeartbeat reports whether a page covers no position, which is never true of a backend's pages.
func isHeartbeat(p *feed.Page) bool { return p.From == p.Next }

// feedOutflow returns the stream that passes a feed's pages and heartbeats to send.
func (f *followService) feedOutflow(q feedQuery, send func(*feed.Page) error) outflow {
	// Heads may start at batch 0, so that one is sent even before anything is executed.
	if q.kind != feed.Heads {
		q.from.Position = q.from.Start()
	}

	// Only sends change these, so a heartbeat never names a position ahead of what was sent.
	reached := q.from
	begun := !q.fromNow

	produce := func(ctx context.Context, pass passer) error {
		from := q.from
		if !q.unchecked && q.kind != feed.Heads { // Heads have no entries that could be skipped.
			from = from.Checked()
		}

		if q.fromNow {
			var err error
			if from, _, err = mirror.Now(ctx, clusterSource{f.s}); err != nil {
				return err
			}

			err = pass(0, func() error {
				reached = from
				begun = true
				return nil
			})
			if err != nil {
				return err
			}
		}

		// The backend limits the length of a prefix, so it may select too much.
		wanted := feed.Selection{Kind: q.kind, Prefix: q.prefix[:min(len(q.prefix), signedanswer.MaxPrefix)]}
		return f.s.role.resume(ctx, wanted, from, func(p *feed.Page) error {
			return pass(p.Bytes(), func() error {
				reached = p.Resume()
				return send(new(p.WithPrefix(q.kind, q.prefix)))
			})
		})
	}

	beat := func() error {
		if !begun {
			return nil
		}
		return send(&feed.Page{From: reached.Position, Next: reached.Position, Stamp: reached.Stamp})
	}
	return outflow{right: f.s.rightToFollow(q.kind), produce: produce, heartbeat: q.heartbeat, beat: beat}
}

// follow passes the selected part of a feed to send, or all of it if the backend cannot filter. It refuses a dated
// cursor whose position may have been used again.
func (s *Server) follow(ctx context.Context, part feed.Selection, from feed.Cursor, send func(*feed.Page) error) error {
	replica, ok := s.backend.(Selector)
	if !ok {
		return s.backend.Follow(ctx, part.Kind, from.Position, send)
	}

	// A replica that has yet to fetch the state knows of no rollback, so the first page is the time to look again.
	unsure := from.IsDated()
	if unsure {
		last, err := s.lastRollback(ctx, from)
		if err != nil && (last.Happened() || !errors.Is(err, feed.ErrOtherHistory)) {
			return err
		}
	}

	return replica.Select(ctx, part, from.Position, func(p *feed.Page) error {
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
func (s *Server) lastRollback(ctx context.Context, from feed.Cursor) (last rules.Rollback, err error) {
	if replica, ok := s.backend.(Selector); ok {
		last, err = replica.LastRollback(ctx)
	}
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

func (r replicaRole) resume(
	ctx context.Context, part feed.Selection, from feed.Cursor, send func(*feed.Page) error,
) error {
	s := r.s
	if !from.Stamped() {
		return s.follow(ctx, part, from, send)
	}

	// A replica stops for a seal or a restore, so it has to check a cursor only once.
	answer, err := clusterSource{s}.Ask(ctx, pbftv1.Subject_SUBJECT_POSITION, []byte(from.String()))
	if errors.Is(err, errCannotVouch) && part.Kind == feed.Changes { // A mirror can simply start afresh.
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

// A clusterSource implements mirror.Source on behalf of a stream's caller, whose rights the stream checks.
type clusterSource struct{ s *Server }

// Ask keeps trying, because the stream ends by itself if the server loses the cluster.
func (c clusterSource) Ask(ctx context.Context, subject pbftv1.Subject, op []byte) (*pbftv1.Answer, error) {
	// A call's load is released only when the call ends, and a stream counts what it holds in its own way.
	ctx = context.WithValue(ctx, loadKey{}, nil)

	for pauses := mirror.Pauses(); ; {
		out, err := c.askOnce(ctx, subject, op)
		if err == nil || !mirror.MayPass(err) || errors.Is(err, errCannotVouch) {
			return out.GetAnswer(), err
		}
		if !pauses.Sleep(ctx) {
			return nil, ctx.Err()
		}
	}
}

func (c clusterSource) askOnce(ctx context.Context, subject pbftv1.Subject, op []byte) (*pbftv1.ProveResponse, error) {
	ctx, cancel := withWait(ctx)
	defer cancel()

	q := &pbftv1.ProveRequest{
		Subject: subject, Op: op, Nonce: make([]byte, signedanswer.NonceSize), ProofsAfter: math.MaxUint64,
	}
	rand.Read(q.GetNonce())
	return c.s.role.askForFollower(ctx, q)
}

func (r replicaRole) askForFollower(ctx context.Context, q *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
	s := r.s
	op := q.GetOp()
	switch {
	case s.signing.drafter == nil:
		return nil, errNoReplica
	case len(op) == 0:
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
		return nil, errCannotVouch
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

// errCannotVouch is the error for a cursor on which the others disagree with this replica, although it is not behind.
// They may have seen what a seal has changed, while this replica has only fetched the result.
var errCannotVouch = status.Error(codes.Unavailable, "this replica cannot tell whether a seal has changed the entries "+
	"before that position: continue at another replica, or at a proxy")

// hasPassed reports whether an answer is about a cursor whose batch its only signer has executed.
func hasPassed(own *pbftv1.Answer) bool {
	cursor, err := feed.ParseCursor(string(own.GetOp()))
	signatures := own.GetSignatures()
	return err == nil && len(signatures) == 1 && signatures[0].GetN() >= cursor.Seen()
}
