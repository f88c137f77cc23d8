package pbftclient

import (
	"context"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/wire"
)

// Outcome is the outcome of a number according to f+1 replicas.
type Outcome struct {
	Executed bool   // certain if true; otherwise see Status
	Status   string // OK; EXPIRED: may have been executed; NOT_EXECUTED: not so far, but may be later if it was sent
	Session  uint64 // of the program that submitted it; set if Executed, like the rest
	N        uint64 // sequence number of the batch that executed it
	Value    []byte // the application's result
	Gone     bool   // the result is no longer kept

	Digest crypto.Digest // of the result; set if Gone
	Size   uint64        // of the result in bytes; set if Gone
}

// query is a query for the outcome of a number, under any session.
type query struct {
	number uint64
	first  uint64 // first is the serial of its first question; see owedAnswers.
	votes  votes
	due    int64 // when it is sent again
	done   chan struct{}
	answer Outcome
	err    error
}

func (q *query) fail(err error) {
	q.err = err
	close(q.done)
}

// Outcome returns the outcome of a number of this client, whichever program used it. It
// orders nothing. A key with the right read may ask in the session of any client id.
//
// f+1 replicas confirm an execution, and a quorum confirms NOT_EXECUTED. That does not exclude
// that a request in flight is executed later: to settle it, call SubmitNumber with the same
// operation. Errors are ErrExpired if the request may have been executed and nobody knows any
// more, ErrClosed, *RefusedError for a number out of range or a key without rights, and
// *UnknownError.
func (s *Session) Outcome(ctx context.Context, number uint64) (Outcome, error) {
	if number > request.MaxNumber {
		return Outcome{}, invalid("number %d, the largest allowed is %d", number, uint64(request.MaxNumber))
	}
	c := s.c
	q := &query{number: number, done: make(chan struct{})}
	c.mu.Lock()
	if err := c.checkRefusal(ctx); err != nil {
		c.mu.Unlock()
		return Outcome{}, err
	}
	if c.closed {
		c.mu.Unlock()
		return Outcome{}, s.unknown(number, ErrClosed)
	}
	q.first, s.queries = s.owed.next, append(s.queries, q)
	c.questions++
	c.useAllStreams("nobody vouches for a stored result")
	s.lookAtQueries(c.now())
	c.stir()
	c.mu.Unlock()
	select {
	case <-q.done:
		return q.answer, q.err
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s.forget(q)
	return Outcome{}, &UnknownError{Client: s.id, Number: number, Cause: ctx.Err(), state: c.state()}
}

func (s *Session) forget(q *query) {
	if i := slices.Index(s.queries, q); i >= 0 {
		s.queries = slices.Delete(s.queries, i, i+1)
		s.c.questions--
	}
}

// lookAtQueries sends queries again that were not answered in time.
func (s *Session) lookAtQueries(now int64) {
	if !s.c.settled {
		return
	}
	for _, q := range s.queries {
		if now >= q.due {
			q.due = now + int64(s.c.patience())
			for _, k := range s.c.conns {
				s.askOutcome(k, q.number)
			}
		}
	}
}

// answerQueries counts a replica's answer.
func (s *Session) answerQueries(k *conn, x *wire.Single) {
	if x.Result.Status == request.StatusRejected {
		return // answers a request under some session; a query accepts any
	}
	unexecuted := x.Result.Status == request.StatusNotExecuted
	if unexecuted && x.Session != 0 {
		return // answers a query for a request in flight, for which the replica does not catch up first
	}
	c, serial, outdated := s.c, s.owed.settle(k, x.Result.Number), false
	for _, q := range slices.Clone(s.queries) {
		if q.number != x.Result.Number {
			continue
		}
		if unexecuted && serial < q.first {
			outdated = true
			continue
		}
		session := x.Session
		if x.Result.Status != request.StatusOK {
			session = 0
		}
		equal, r := c.addVote(&q.votes, k.index, session, &x.Result)
		if !c.voters.Vouch(equal) || unexecuted && !c.voters.Decide(equal) {
			continue
		}
		q.answer = Outcome{Executed: r.Status == request.StatusOK, Status: r.Status.String(), Session: session, N: r.N, Value: r.Value, Gone: r.Tombstone, Digest: r.Digest, Size: r.Size}
		if r.Status == request.StatusExpired {
			q.err = ErrExpired
		}
		close(q.done)
		s.forget(q)
	}
	if outdated { // The replica may have dropped the earlier question, so that this was its last answer.
		s.askOutcome(k, x.Result.Number)
	}
}
