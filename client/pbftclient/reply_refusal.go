package pbftclient

import (
	"fmt"
	"strings"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/protocol/replies"
	"github.com/pbft-go/pbft/internal/wire"
)

// maxReason is the length to which the text of a refusal is truncated, in bytes.
const maxReason = replies.MaxReason

// final reports whether a refusal is permanent, so that sending the request again does not help.
func final(r pbftv1.RefusalReason) bool {
	return r == pbftv1.RefusalReason_REFUSAL_REASON_INVALID || r == pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED
}

// onRefusals handles the refusals in one message. Each can name every outstanding request, so a faulty replica could
// keep the mutex for seconds by repeating itself. The client therefore stops after more numbers than a correct replica
// has reason to name. If it misses a genuine refusal that way, it retries the request as usual.
func (c *Client) onRefusals(k *conn, refusals []wire.Refusal, ended []*Call) []*Call {
	left := uint64(wire.MaxRequests + 2*c.outstanding)
	for i := 0; i < len(refusals) && left > 0; i++ {
		refusal := &refusals[i]
		if s := c.at(refusal.Handle); s != nil {
			first, end := s.out.clip(refusal.First, refusal.Last)
			left -= min(left, end-first)
			ended = s.onRefusal(k, refusal, ended)
		}
	}
	return ended
}

// onRefusal handles a replica's refusal of a group or a query. If the refusal is temporary, the requests are
// sent again.
func (s *Session) onRefusal(k *conn, refusal *wire.Refusal, ended []*Call) []*Call {
	var vote replies.RefusalVote
	if final(refusal.Reason) {
		vote = replies.OfRefusal(s.c.cluster, int32(refusal.Reason), refusal.Message)
		if refusal.First == refusal.Last {
			s.refuseQueries(k, refusal.First, vote)
		}
	}

	if s.out.count == 0 {
		return ended
	}
	s.c.retryLoop.hurry()

	for number, end := s.out.clip(refusal.First, refusal.Last); number < end; number++ {
		r := s.out.at(number)
		switch {
		case r == nil || r.elsewhere:
		case !final(refusal.Reason):
			s.postpone(k, r, refusal)
		default:
			ended = s.refuse(k, r, vote, ended)
		}
	}
	return ended
}

// refusedError returns the error for the refusals of a quorum.
func (c *Client) refusedError(votes *replies.Request) *RefusedError {
	code, text := votes.Reason(c.voters)
	reason := pbftv1.RefusalReason(code)
	if !final(reason) {
		reason = pbftv1.RefusalReason_REFUSAL_REASON_INVALID
	}
	return &RefusedError{Reason: strings.TrimPrefix(reason.String(), "REFUSAL_REASON_"), Message: escape.Printable(text)}
}

// refuse records a final refusal of a request. The first refusal causes the request to be sent to all replicas,
// because the replica that refused it may be faulty.
func (s *Session) refuse(k *conn, req *slot, vote replies.RefusalVote, ended []*Call) []*Call {
	if s.ask(req).Refusers() == 0 {
		req.markLost()
	}

	req.votes.Refuse(k.sender(&s.c.held.others), vote)
	return s.judgeRefusals(k, req, ended)
}

// judgeRefusals ends a request if its refusals are conclusive. It is called whenever replica k has refused the
// request or answered NOT_EXECUTED.
func (s *Session) judgeRefusals(k *conn, req *slot, ended []*Call) []*Call {
	c := s.c
	req.votes.Prove(k.index, &s.blocks, req.begun, k.reopenedAt)

	working := c.voters.Where(func(i int) bool { return c.conns[i].connected() && c.conns[i].normal })
	if req.votes.Hopeless(c.voters, working, c.clock) {
		return append(ended, s.endRefused(req, c.refusedError(req.votes)))
	}
	return ended
}

// endRefused ends a request that was sent but that the replicas will not answer. The error is a *RefusedError
// only if a quorum proves that the request was not executed, and otherwise an *UnknownError.
func (s *Session) endRefused(r *slot, refusal *RefusedError) *Call {
	s.c.noteRefusal(refusal)
	if r.votes != nil && r.votes.NeverExecuted(s.c.voters) {
		return s.end(r, Result{}, s.c.refusedError(r.votes))
	}
	return s.end(r, Result{}, s.unknownAfter(r.number, refusal))
}

// unknownAfter returns the error for a request that may have been executed before the replicas began
// to refuse its client. It must not match *RefusedError.
func (s *Session) unknownAfter(number uint64, refusal *RefusedError) *UnknownError {
	return &UnknownError{
		Client: s.id, Number: number, state: "the replicas now refuse it: " + refusal.Message,
		Cause: fmt.Errorf("the client lost its rights (%s)", refusal.Reason), refusal: refusal,
	}
}

// refuseQueries counts a replica's final refusal of an outcome query, and fails the query once a quorum has refused it.
func (s *Session) refuseQueries(k *conn, number uint64, vote replies.RefusalVote) {
	c := s.c
	for _, q := range s.queriesFor(number) {
		q.votes.Refuse(k.sender(&c.held.others), vote)
		if q.votes.Refused(c.voters) {
			q.fail(c.refusedError(&q.votes))
			s.forget(q)
		}
	}
}
