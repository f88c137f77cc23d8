package pbftclient

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/membership"
	"github.com/pbft-go/pbft/internal/request"
)

const (
	// maxAsking bounds the concurrent queries for clients' numbers.
	maxAsking = 64
	// minSpread is the number of free numbers among which a program first chooses at
	// random, so that concurrent programs seldom pick the same.
	minSpread = 16
	// maxDoubts is how often the query is repeated because one replica is far ahead.
	maxDoubts = 2
	// firstSpan is the period, in microseconds, in which programs that use a new client
	// id start at about the same number: an hour. Numbers start from the clock, so that
	// none is reused after the replicas have forgotten the client.
	firstSpan = 1 << 32
)

// begin waits until the session has its first number, because others may have used its
// client id.
func (s *Session) begin(ctx context.Context) {
	s.begun.Do(func() {
		s.c.mu.Lock()
		defer s.c.mu.Unlock()
		if s.c.closed {
			close(s.first)
			return
		}
		s.c.wg.Go(func() {
			defer close(s.first)
			s.takeOver()
		})
	})
	select {
	case <-s.first:
	case <-ctx.Done():
	}
}

// takeOver chooses the first number of a session. It comes from the clock, unless a
// program with a higher number has closed it: then it is above all numbers that may be
// in flight. If the replicas do not answer in time, the clock decides.
func (s *Session) takeOver() {
	ctx, cancel := s.c.withPatience()
	defer cancel()
	next, err := s.c.nextNumber(ctx, s.id)
	if err != nil {
		return
	}
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if next > s.next {
		s.next = next + 2*s.c.terms.window
	}
}

// NextNumber returns the highest number that any program used under the session's
// client id, plus one; 0 if there is none.
func (s *Session) NextNumber(ctx context.Context) (uint64, error) { return s.c.nextNumber(ctx, s.id) }

// freeNumber chooses one of the next spread numbers of a client.
func (c *Client) freeNumber(ctx context.Context, id string, spread uint64) (uint64, error) {
	next, err := c.nextNumber(ctx, id)
	if err != nil {
		return 0, err
	}
	if next == 0 {
		next = uint64(time.Now().UnixMicro()) / firstSpan * firstSpan
	}
	c.mu.Lock()
	spread = max(1, min(spread, c.terms.window/8)) // a larger step would close numbers that others have in flight
	c.mu.Unlock()
	next += rand.N(spread)
	if next > request.MaxNumber {
		return 0, invalid("client %q has used up its numbers: use another client id", id)
	}
	return next, nil
}

// nextNumber returns the highest number that a client has used, plus one, or 0 if the
// replicas do not know the client. A quorum of the replicas must answer. It takes the
// f+1st highest answer, so faulty replicas cannot raise it. If a higher answer would
// close that number, its replica is faulty or the others lag, which a few more queries
// show.
func (c *Client) nextNumber(ctx context.Context, id string) (uint64, error) {
	select {
	case c.asking <- struct{}{}:
		defer func() { <-c.asking }()
	case <-ctx.Done():
		return 0, c.notAsked(ctx)
	}
	for pause, doubts := redialFirst, 0; ; pause = min(2*pause, redialMost) {
		numbers, voters, err := c.askNext(ctx, id)
		if err == nil {
			err = c.awaitTerms(ctx)
		}
		if err != nil {
			return 0, err
		}
		if highest, ok := voters.Covering(numbers.Of); ok {
			next, _ := voters.Reached(numbers.Of)
			if doubts == maxDoubts || !c.closes(highest, next) {
				return next, nil
			}
			doubts++
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return 0, c.notAsked(ctx)
		case <-c.ctx.Done():
			return 0, errUnsent
		}
	}
}

// awaitTerms waits until a client whose members can change has confirmed them for the first time,
// and knows the cluster's limits.
func (c *Client) awaitTerms(ctx context.Context) error {
	c.mu.Lock()
	var err error
	for err == nil && c.membersCanChange() && !c.settled && !c.closed && ctx.Err() == nil {
		if c.confirm.refusal != nil {
			err = c.checkRefusal(ctx)
		} else {
			c.awaitNews(ctx)
		}
	}
	settled, closed := c.settled || !c.membersCanChange(), c.closed
	c.mu.Unlock()
	switch {
	case err != nil || settled:
		return err
	case closed:
		return errUnsent
	}
	return c.notAsked(ctx)
}

// closes reports whether a client whose next number is high can no longer use next, or
// a number chosen from there.
func (c *Client) closes(high, next uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return high-next > c.terms.window/2
}

func (c *Client) notAsked(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Errorf("%w: %w before enough replicas told a free number (%s)", ErrNotSent, ctx.Err(), c.stateFor(c.quorum()))
}

// askNext asks the voters once for a client's next number, and returns as soon as a quorum has answered.
func (c *Client) askNext(ctx context.Context, id string) (*agree.Tally[uint64], agree.Voters, error) {
	p, err := c.panel()
	if err != nil {
		return nil, agree.Voters{}, err
	}
	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.GetClientInfoResponse, error) {
		return pbftv1.NewClientServiceClient(g).GetClientInfo(ctx, &pbftv1.GetClientInfoRequest{Client: id})
	}
	var numbers agree.Tally[uint64]
	var denials agree.Tally[string]
	for a := range agree.Poll(ctx, p.voters, asking(p, ask)) {
		if a.Err == nil {
			numbers.Add(a.Replica, a.Value.GetNext())
		} else if denied(a.Err) {
			denials.Add(a.Replica, membership.Describe(a.Err))
		}
		// Fewer than a quorum may just not have executed the key's grant yet.
		if p.voters.Decide(denials.Heard()) {
			return nil, p.voters, &RefusedError{Reason: "UNAUTHENTICATED", Message: agree.Explain(&denials, p.voters)}
		}
		if p.voters.Decide(numbers.Heard()) {
			break
		}
	}
	return &numbers, p.voters, nil
}
