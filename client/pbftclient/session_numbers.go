package pbftclient

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/client/clusterview"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	// maxAsking is the maximum number of concurrent queries for a client id's next number.
	maxAsking = 64

	// minSpread is the initial size of the range of free numbers from which a program picks at random, so that concurrent
	// programs rarely pick the same number.
	minSpread = 16

	// maxDoubts is the maximum number of times that a query is repeated because one replica is far ahead.
	maxDoubts = 2

	// firstSpan is the unit to which the first number of a new client id is rounded down, in microseconds (about
	// an hour), so that programs that share the id start at about the same number. The first number comes from the
	// clock, so that no number is reused after the replicas have forgotten the client.
	firstSpan = 1 << 32
)

// begin waits until the session's first number has been chosen, or ctx ends. Choosing it involves the replicas,
// because other programs may have used the client id before.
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

// takeOver chooses the first number of a session. The number comes from the clock, unless another program has
// already used a higher one. In that case takeOver skips all numbers that the other program may still have in
// flight. If the replicas do not answer in time, the number from the clock stays.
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
		s.next = next + 2*s.c.limits.window
	}
}

// NextNumber returns one more than the highest request number that any program has used under the session's
// client id, or 0 if the replicas do not know the id. It needs answers from a quorum.
func (s *Session) NextNumber(ctx context.Context) (uint64, error) { return s.c.nextNumber(ctx, s.id) }

// freeNumber returns an unused number for a client id, picked at random from a range of at most spread numbers.
func (c *Client) freeNumber(ctx context.Context, id string, spread uint64) (uint64, error) {
	next, err := c.nextNumber(ctx, id)
	if err != nil {
		return 0, err
	}
	if next == 0 {
		next = uint64(time.Now().UnixMicro()) / firstSpan * firstSpan
	}
	c.mu.Lock()
	// A larger step could move the window past numbers that other programs have in flight.
	spread = max(1, min(spread, c.limits.window/8))
	c.mu.Unlock()
	next += rand.N(spread)
	if next > request.MaxNumber {
		return 0, invalid("client %q has used up its numbers or has been retired: use another client id", id)
	}
	return next, nil
}

// nextNumber returns one more than the highest number that a client id has used, or 0 if the replicas do not
// know the id. It waits for a quorum, and takes the highest number that f+1 replicas have reached, so faulty
// replicas cannot raise it. If one answer is so much higher that this number may already have expired, then
// either that replica is faulty or the others are lagging. nextNumber asks again a few times to let them catch
// up.
func (c *Client) nextNumber(ctx context.Context, id string) (uint64, error) {
	select {
	case c.asking <- struct{}{}:
		defer func() { <-c.asking }()
	case <-ctx.Done():
		return 0, c.notAsked(ctx)
	}
	backoff := wait.Backoff{First: redialFirst, Max: redialMost}
	for doubts := 0; ; {
		numbers, voters, err := c.askNext(ctx, id)
		if err == nil {
			err = c.awaitLimits(ctx)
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
		case <-time.After(backoff.Next()):
		case <-ctx.Done():
			return 0, c.notAsked(ctx)
		case <-c.ctx.Done():
			return 0, errUnsent
		}
	}
}

// awaitLimits waits until the client has confirmed the cluster's members for the first time and knows its
// limits. It returns immediately if the members cannot change.
func (c *Client) awaitLimits(ctx context.Context) error {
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

// closes reports whether high is so far above next that, if high is the true next number of the client id, the numbers
// at and just above next may already have expired.
func (c *Client) closes(high, next uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return high-next > c.limits.window/2
}

// notAsked returns the error for a call whose context ended while it was waiting for a free number or for the
// cluster's limits. The text does not mention numbers, because a read that reached no quorum also ends here.
func (c *Client) notAsked(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Errorf("%w: %w before enough replicas answered (%s)",
		ErrNotSent, ctx.Err(), c.stateFor(c.quorum()))
}

// askNext asks the voters once for a client's next number, and returns as soon as a quorum has answered.
func (c *Client) askNext(ctx context.Context, id string) (*quorum.Tally[uint64], quorum.Voters, error) {
	v, err := c.votersView()
	if err != nil {
		return nil, quorum.Voters{}, err
	}
	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.GetClientInfoResponse, error) {
		return pbftv1.NewClientServiceClient(g).GetClientInfo(ctx, &pbftv1.GetClientInfoRequest{Client: id})
	}
	var numbers quorum.Tally[uint64]
	var denials quorum.Tally[string]
	for a := range clusterview.Poll(ctx, v, ask) {
		if a.Err == nil {
			numbers.Add(a.Replica, a.Value.GetNext())
		} else if clusterview.Denied(a.Err) {
			denials.Add(a.Replica, a.Err.Error())
		}
		// A refusal takes a quorum, because some replicas may not have executed the key's grant yet.
		if v.Voters().Decide(denials.Heard()) {
			return nil, v.Voters(), &RefusedError{Reason: "UNAUTHENTICATED", Message: quorum.Explain(&denials, v.Voters())}
		}
		if v.Voters().Decide(numbers.Heard()) {
			break
		}
	}
	return &numbers, v.Voters(), nil
}
