package pbftclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// A key without RightSubmit cannot order a read that races with writes. It pins the read to a batch that is still to
// come instead. Each replica answers just after it has executed that batch, so the read has a place in the order of
// requests without entering the log, and the application need not remember past states.

const (
	// The distance to that batch doubles with each attempt, and starts again after leadSteps attempts.
	leadSteps = 10
	// maxUnanswered is the number of consecutive attempts without any result that show an operation not to be a read.
	maxUnanswered = 3
)

// errNoResult ends an attempt of readAhead in which at most f replicas had a result.
var errNoResult = errors.New("pbftclient: the replicas have no result for this read")

// readAhead is like TryRead, but keeps trying for as long as the operation appears to be a read.
func (s *Session) readAhead(ctx context.Context, op []byte) (r Result, ok bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, maxReadSlack)
	defer cancel()

	unanswered := 0
	for attempt := 0; unanswered < maxUnanswered && !s.c.lacksReads(); attempt++ {
		pause := min(firstReadPause<<min(attempt/2, leadSteps), maxReadPause)
		goal := readGoal{
			kind:  latestBatch,
			lead:  1 << (attempt % leadSteps),
			slack: time.Duration(attempt) * maxReadPause,
		}
		got, err := s.readOnce(ctx, op, goal)
		if errors.Is(err, errNoResult) {
			err = s.probeRead(ctx, op)
		}

		switch {
		case errors.Is(err, ErrNoAnswer):
			unanswered++
		case errors.Is(err, errOrder), errors.Is(err, errForgotten):
			unanswered = 0
		default:
			return Result{N: got.N, Value: got.Value}, err == nil, err
		}

		if err := s.c.pause(ctx, pause); err != nil {
			return r, false, fmt.Errorf("%w: too few replicas have given the same answer: %w", ErrNotSent, err)
		}
	}
	return r, false, nil
}

// lacksReads reports whether f+1 replicas say that their application answers no reads at all.
func (c *Client) lacksReads() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.voters.Vouch(c.voters.Where(func(i int) bool { return c.conns[i].up && !c.conns[i].info.Reads }))
}

// probeRead finds out why a read had no result, and returns errOrder if the cause is temporary. It uses a pinned read,
// because the replicas answer those during a view change, and say why they refuse one.
func (s *Session) probeRead(ctx context.Context, op []byte) error {
	head, err := s.c.AwaitBatch(ctx, 0)
	if err == nil {
		_, err = s.readAt(ctx, head, op)
	}
	return cmp.Or(err, errOrder)
}
