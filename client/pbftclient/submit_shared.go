package pbftclient

import (
	"bytes"
	"context"
	"errors"
	"math"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Programs that share a client id use and close each other's numbers. A request gets another number only once f+1
// replicas have confirmed that its old one can never execute it.

// outcomeAttempts is how often the client asks for the outcome of a closed number while it is unavailable.
const outcomeAttempts = 5

// An attempt is the submission of an operation under one number.
type attempt struct {
	number, session uint64
	since           uint64 // since is a batch that was executed before the request was signed.
}

// SubmitShared is like [Session.Submit], but asks the replicas for a free number before each operation. It suits
// short programs that share a client id, because it rarely closes the numbers that the others have in flight.
func (s *Session) SubmitShared(ctx context.Context, op []byte) (Result, error) {
	return s.submitShared(ctx, op, request.KindOperation)
}

func (s *Session) submitShared(ctx context.Context, op []byte, kind request.Kind) (Result, error) {
	expiries := 0
	for spread := uint64(minSpread); ; spread = min(2*spread, math.MaxUint32) {
		number, err := s.c.freeNumber(ctx, s.id, spread)
		if err != nil {
			return Result{}, err
		}
		a := attempt{s.c.aimAhead(number, expiries), random(), s.c.executed.Load()}
		r, err := s.submitAlone(ctx, a.number, op, a.session, kind)
		if errors.Is(err, ErrExpired) {
			expiries++
			r, err = s.resolveExpired(ctx, a)
		}
		if !errors.Is(err, ErrNumberReused) {
			return r, err
		}
	}
}

// aimAhead returns a number beyond a free one, for an operation whose numbers keep expiring on their way. A distant
// program would otherwise never catch up with a near, busy one.
func (c *Client) aimAhead(free uint64, expiries int) uint64 {
	const patience, maxDoublings = 2, 6
	if expiries < patience {
		return free
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return free + c.limits.window<<min(expiries-patience, maxDoublings)
}

// renumbers reports whether the session gives a request another number if it loses the first. A session from Claim
// must fail instead, so that its program notices that it has lost the id.
func (s *Session) renumbers() bool { return s.c.o.Signer != nil && !s.isSingle() }

// mustRenumber reports whether an attempt that ended with err is a case for renumber.
func (s *Session) mustRenumber(err error) bool {
	return s.renumbers() && (errors.Is(err, ErrNumberReused) || errors.Is(err, ErrExpired))
}

// newAttempt prepares an attempt under the session's next number.
func (s *Session) newAttempt(ctx context.Context) attempt {
	if s.renumbers() {
		s.begin(ctx)
	}
	return attempt{session: s.session, since: s.c.executed.Load()}
}

// catchUp skips the numbers that other programs have used, and a random number of further ones.
func (s *Session) catchUp(ctx context.Context, expiries int) error {
	number, err := s.c.freeNumber(ctx, s.id, math.MaxUint32)
	if err != nil {
		return err
	}
	number = s.c.aimAhead(number, expiries)
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.next = max(s.next, number)
	return nil
}

// renumber takes over after an attempt has lost its number with the given error, and returns the final outcome.
func (s *Session) renumber(ctx context.Context, op []byte, a attempt, err error) (r Result, _ error) {
	for expiries := 0; ; {
		if errors.Is(err, ErrExpired) {
			expiries++
			r, err = s.resolveExpired(ctx, a)
		}
		if !errors.Is(err, ErrNumberReused) {
			if errors.Is(err, ErrExpired) {
				_ = s.catchUp(ctx, 0) // This only keeps the next call from failing too.
			}
			return r, err
		}
		if s.catchUp(ctx, expiries) != nil {
			return Result{}, err
		}
		a.since = s.c.executed.Load()
		a.number, r, err = s.wait(ctx, op, nil)
	}
}

// resolveExpired finds out what became of an attempt whose number is closed. It returns ErrNumberReused if the attempt
// was never executed, and ErrExpired if the replicas cannot tell.
func (s *Session) resolveExpired(ctx context.Context, a attempt) (Result, error) {
	outcome := s.provenOutcome(ctx, a)
	if outcome == nil {
		return Result{}, ErrExpired
	}
	if !bytes.Equal(outcome.GetResult(), signedanswer.ExecutedUnder(a.session)) {
		return Result{}, ErrNumberReused
	}
	x, err := s.Receipt(ctx, a.number)
	if err != nil {
		return Result{}, ErrExpired
	}
	gone := x.GetTombstone()
	r := request.Result{Number: a.number, N: x.GetN(), Value: x.GetResult(), Tombstone: gone != nil, Size: gone.GetSize()}
	copy(r.Digest[:], gone.GetDigest())
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return s.c.resultOf(&r), nil
}

// provenOutcome returns the verified outcome of an attempt, or nil. An outcome never changes, so any nonce will do.
func (s *Session) provenOutcome(ctx context.Context, a attempt) *pbftv1.Answer {
	q := &pbftv1.ProveRequest{
		Subject: pbftv1.Subject_SUBJECT_OUTCOME, Nonce: make([]byte, signedanswer.NonceSize), ProofsAfter: math.MaxUint64,
		Op: signedanswer.OutcomeQuery{Client: s.id, Number: a.number, Since: a.since}.Op(),
	}
	for i := 0; i < outcomeAttempts && s.c.o.Signer != nil; i++ {
		x, err := s.c.relay(ctx, request.NameOf(s.id), proto.CloneOf(q), nil)
		passes := status.Code(err) == codes.Unavailable || status.Code(err) == codes.NotFound
		if !passes || s.c.pause(ctx, receiptPause<<i) != nil {
			return x.GetAnswer()
		}
	}
	return nil
}
