package pbftclient

import (
	"math/bits"
	"strings"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/wire"
)

// votes are the latest replies of the replicas for one request.
type votes struct {
	singles []vote
	refused uint64 // bitmap of replicas that refused it permanently
}

// vote is one replica's reply for one request.
type vote struct {
	replica int
	session uint64 // that executed the request
	outcome request.Outcome
	result  request.Result
}

// add replaces the replica's vote. If f+1 votes are equal, it returns one, preferably
// with the result.
func (v *votes) add(w vote, f int) *vote {
	i := 0
	for i < len(v.singles) && v.singles[i].replica != w.replica {
		i++
	}
	if i == len(v.singles) {
		v.singles = append(v.singles, w)
	}
	v.singles[i] = w
	equal := 0
	best := &v.singles[i]
	for i := range v.singles {
		if o := &v.singles[i]; o.outcome == w.outcome && o.session == w.session {
			equal++
			if !o.result.Tombstone {
				best = o
			}
		}
	}
	if equal > f {
		return best
	}
	return nil
}

// vote counts a reply for an outstanding request that was queried. Other requests are
// answered by blocks.
func (s *Session) vote(replica int, v vote, ended []*Call) []*Call {
	r := s.out.at(v.result.Number)
	if r == nil || r.votes == nil || v.session != s.session || v.result.Status == request.StatusNotExecuted {
		return ended
	}
	v.replica, v.outcome = replica, request.OutcomeOf(s.c.cluster, &v.result)
	if won := r.votes.add(v, s.c.f); won != nil {
		if call := s.accept(r, &won.result); call != nil {
			ended = append(ended, call)
		}
	}
	return ended
}

// ask creates the votes of a request.
func (s *Session) ask(r *slot) *votes {
	if r.votes == nil {
		r.votes = &votes{}
		s.asked++
	}
	return r.votes
}

// onSingle counts the reply to a retransmission or query. The sender is known from the
// stream; the reply's own fields are not trusted. The session ties the reply to this
// program's request.
func (s *Session) onSingle(k *conn, x *wire.Single, ended []*Call) []*Call {
	if x.Client != s.id {
		return ended
	}
	s.answerQueries(k.index, x)
	if s.c.streams.phase == vouched && x.Result.Status != request.StatusNotExecuted && s.out.at(x.Result.Number) != nil {
		s.c.useAllStreams("nobody vouches for a stored result")
	}
	return s.vote(k.index, vote{session: x.Session, result: x.Result}, ended)
}

// onRefusal handles a replica's refusal of a group. Temporary ones are retried;
// permanent ones end the request once f+1 replicas agree.
func (s *Session) onRefusal(k *conn, x *wire.Refusal, ended []*Call) []*Call {
	if s.out.count == 0 {
		return ended
	}
	s.c.lookSoon()
	for number := max(x.First, s.out.low); number <= x.Last && number < s.out.high; number++ {
		r := s.out.at(number)
		switch {
		case r == nil || r.elsewhere:
		case !final(x.Reason):
			s.postpone(k, r, x)
		case s.refuse(r, k.index):
			ended = append(ended, s.end(r, Result{}, &RefusedError{
				Reason:  strings.TrimPrefix(x.Reason.String(), "REFUSAL_REASON_"),
				Message: x.Message, RetryAfter: x.RetryAfter,
			}))
		}
	}
	return ended
}

func final(r pbftv1.RefusalReason) bool {
	return r == pbftv1.RefusalReason_REFUSAL_REASON_INVALID || r == pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED
}

// refuse records a permanent refusal, and reports whether f+1 replicas refused. After
// the first one it queries the others, because that replica may be faulty.
func (s *Session) refuse(r *slot, replica int) bool {
	v := s.ask(r)
	first := v.refused == 0
	v.refused |= 1 << replica
	if bits.OnesCount64(v.refused) > s.c.f {
		return true
	}
	if first {
		r.markLost()
	}
	return false
}
