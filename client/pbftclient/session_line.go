package pbftclient

import (
	"container/list"
	"context"
)

// renewalNumbers is how many numbers at the end of the window only the renewals of locks may take. A renewal thus needs
// no other write to end, however many are outstanding.
const renewalNumbers = 4

// A line gives out a session's numbers in the order in which callers have asked for them, so that the release of a lock
// cannot overtake its holder's writes. Only the caller whose turn it is waits for the window. The renewals of locks
// and the numbers that callers choose bypass the line.
//
// The line holds one entry for each goroutine that is blocked in it.
type line struct {
	taken   bool      // taken is set while it is some caller's turn.
	waiting list.List // waiting holds a channel for each further caller, which is closed when its turn comes.

	renewals int // renewals counts those that are waiting for the window. Nobody else gets a number meanwhile.
}

// awaitTurn waits for the caller's turn, and reports false if ctx has ended or the client was closed first. It releases
// the client's mutex while it waits.
func (s *Session) awaitTurn(ctx context.Context) bool {
	if !s.line.taken {
		s.line.taken = true
		return true
	}

	turn := make(chan struct{})
	place := s.line.waiting.PushBack(turn)
	s.c.awaitClosed(ctx, turn)

	select {
	case <-turn:
		return true
	default:
		s.line.waiting.Remove(place)
		return false
	}
}

// passTurn ends the caller's turn.
func (l *line) passTurn() {
	first := l.waiting.Front()
	if first == nil {
		l.taken = false
		return
	}
	turn, _ := l.waiting.Remove(first).(chan struct{})
	close(turn)
}

// hasRoom reports whether the window can take a number now. A number that the caller has chosen may use all of it.
func (s *Session) hasRoom(number uint64, chosen, renewal bool) bool {
	if chosen || renewal {
		return s.out.fits(number, s.c.limits.window)
	}

	reserved := min(renewalNumbers, s.c.limits.window/8) // The replicas could report a window of any size.
	return s.line.renewals == 0 && s.out.fits(number, s.c.limits.window-reserved)
}

// awaitClosed releases the client's mutex until done is closed, ctx ends or the client is closed.
func (c *Client) awaitClosed(ctx context.Context, done <-chan struct{}) {
	c.mu.Unlock()
	select {
	case <-done:
	case <-ctx.Done():
	case <-c.ctx.Done():
	}
	c.mu.Lock()
	c.clock = c.now()
}
