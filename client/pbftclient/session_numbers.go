package pbftclient

import (
	"context"
	"errors"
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
		if !s.c.spawn(s.takeOver) {
			close(s.first)
		}
	})
	select {
	case <-s.first:
	case <-ctx.Done():
	}
}

// takeOver chooses the first number of a session. The number comes from the clock, unless another program has
// already used a higher one. In that case takeOver skips all numbers that the other program may still have in
// flight. If the replicas do not answer in time, the number from the clock stays.
//
// A session joins the numbers of programs that are busy under the same id. The replicas would refuse a jump for as long
// as those programs had requests pending.
func (s *Session) takeOver() {
	defer close(s.first)
	ctx, cancel := s.c.withPatience()
	defer cancel()
	next, busy, err := s.c.survey(ctx, s.id)
	if err != nil {
		return
	}
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if busy && next > 0 && s.renumbers() {
		s.next = next + s.c.limits.window/4
	} else if next > s.next {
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
// know the id.
func (c *Client) nextNumber(ctx context.Context, id string) (uint64, error) {
	next, _, err := c.survey(ctx, id)
	return next, err
}

// survey returns the next number of a client id, and whether f+1 replicas have single calls of that id waiting.
//
// It waits for a quorum, and takes the highest number that f+1 replicas have reached, so faulty
// replicas cannot raise it. If one answer is so much higher that this number may already have expired, then
// either that replica is faulty or the others are lagging. survey asks again a few times to let them catch up.
func (c *Client) survey(ctx context.Context, id string) (next uint64, busy bool, err error) {
	select {
	case c.asking <- struct{}{}:
		defer func() { <-c.asking }()
	case <-ctx.Done():
		return 0, false, c.notAsked(ctx)
	}
	backoff := wait.Backoff{First: redialFirst, Max: redialMost}
	for doubts := 0; ; {
		numbers, voters, err := c.askNext(ctx, id)
		// A refusal means nothing if it comes from another cluster.
		if unconfirmed := c.awaitLimits(ctx); err == nil || errors.Is(unconfirmed, ErrOutdatedConfig) {
			err = unconfirmed
		}
		if err != nil {
			return 0, false, err
		}
		if highest, ok := voters.Covering(numbers.next.Of); ok {
			next, _ := voters.Reached(numbers.next.Of)
			if doubts == maxDoubts || !c.closes(highest, next) {
				last, _ := voters.Reached(numbers.executed.Of)
				c.executed.Store(last)
				return next, voters.Vouch(numbers.busy), nil
			}
			doubts++
		}
		select {
		case <-time.After(backoff.Next()):
		case <-ctx.Done():
			return 0, false, c.notAsked(ctx)
		case <-c.ctx.Done():
			return 0, false, errUnsent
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

// idReports holds what the replicas have said about a client id.
type idReports struct {
	next     quorum.Tally[uint64]
	executed quorum.Tally[uint64] // executed holds each replica's last batch.
	busy     quorum.Set
}

// askNext asks the voters once for a client's next number, and returns as soon as a quorum has answered.
func (c *Client) askNext(ctx context.Context, id string) (*idReports, quorum.Voters, error) {
	v, err := c.votersView()
	if err != nil {
		return nil, quorum.Voters{}, err
	}
	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.GetClientInfoResponse, error) {
		return pbftv1.NewClientServiceClient(g).GetClientInfo(ctx, &pbftv1.GetClientInfoRequest{Client: id})
	}
	var numbers idReports
	var denials quorum.Tally[string]
	for a := range clusterview.Poll(ctx, v, ask) {
		if a.Err == nil {
			numbers.next.Add(a.Replica, a.Value.GetNext())
			numbers.executed.Add(a.Replica, a.Value.GetLastExecuted())
			if a.Value.GetBusy() {
				numbers.busy = numbers.busy.With(a.Replica)
			}
		} else if clusterview.Denied(a.Err) {
			denials.Add(a.Replica, a.Err.Error())
		}
		// A refusal takes a quorum, because some replicas may not have executed the key's grant yet.
		if v.Voters().Decide(denials.Heard()) {
			return nil, v.Voters(), &RefusedError{Reason: "UNAUTHENTICATED", Message: quorum.Explain(&denials, v.Voters())}
		}
		if v.Voters().Decide(numbers.next.Heard()) {
			break
		}
	}
	return &numbers, v.Voters(), nil
}
