package pbftclient

import (
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/wire"
)

// votes holds each replica's latest reply to one request or query.
type votes struct {
	outcomes quorum.Tally[outcome]
	results  map[int]request.Result // results holds the reply behind each replica's outcome.
	refusals refusals
}

// An outcome is the part of a reply on which different replicas must agree.
type outcome struct {
	request.Outcome
	session uint64 // session is the session under which the request was executed.
}

// addVote records a replica's reply in place of its previous one. It returns the replicas that have sent the
// same outcome, and their result. The result includes the value if any of them has sent it, and is otherwise a
// tombstone.
func (c *Client) addVote(v *votes, replica int, session uint64, r *request.Result) (quorum.Set, request.Result) {
	if v.results == nil {
		v.results = make(map[int]request.Result)
	}
	v.results[replica] = *r
	equal := v.outcomes.Add(replica, outcome{Outcome: request.OutcomeOf(c.cluster, r), session: session})
	for i := range equal.All() {
		if result := v.results[i]; !result.Tombstone {
			return equal, result
		}
	}
	return equal, *r
}

// drop forgets what a replica said.
func (v *votes) drop(replica int) {
	v.outcomes.Drop(replica)
	v.refusals.drop(replica)
	delete(v.results, replica)
}

// vote counts a reply for an outstanding request whose votes are being collected individually (see
// Session.ask). All other requests are answered by tallying whole blocks.
func (s *Session) vote(k *conn, session uint64, result *request.Result, ended []*Call) []*Call {
	r := s.out.at(result.Number)
	if r == nil || r.votes == nil || session != s.session {
		return ended
	}
	if result.Status == request.StatusNotExecuted {
		r.votes.refusals.unexecuted = r.votes.refusals.unexecuted.With(k.index)
		return s.judgeRefusals(k, r, ended)
	}
	if equal, won := s.c.addVote(r.votes, k.index, session, result); s.c.voters.Vouch(equal) {
		for i := range (r.votes.outcomes.Heard() &^ equal).All() { // Other statuses depend on a replica's progress.
			if o := r.votes.results[i]; o.N == won.N && o.Status == request.StatusOK && won.Status == request.StatusOK {
				s.falseResult(i, won.Number)
			}
		}
		if call := s.accept(r, &won); call != nil {
			ended = append(ended, call)
		}
	}
	return ended
}

// ask starts collecting individual votes for a request, if necessary, and returns them.
func (s *Session) ask(r *slot) *votes {
	if r.votes == nil {
		r.votes = &votes{}
		s.asked++
	}
	return r.votes
}

// onSingle counts the reply to a retransmission or a query. The sender is identified by its stream, because the
// reply's own claim cannot be trusted. The session number ties the reply to this program's request.
func (s *Session) onSingle(k *conn, x *wire.Single, ended []*Call) []*Call {
	if x.Client != s.id {
		return ended
	}
	s.answerQueries(k, x)
	if s.c.streams.phase == vouched && x.Result.Status != request.StatusNotExecuted && s.out.at(x.Result.Number) != nil {
		s.c.useAllStreams("a stored result has no vouchers")
	}
	lost := x.Result.Status == request.StatusRejected || x.Result.Status == request.StatusExpired
	if r := s.out.at(x.Result.Number); lost && r != nil && r.votes == nil && !r.elsewhere && x.Session == s.session {
		s.ask(r) // No block will answer this request, so ask the others now instead of after a timeout.
		for _, other := range s.c.conns {
			if other != k {
				other.ask(wire.OutcomeQuery{Handle: s.handle, Number: r.number, Session: s.session})
			}
		}
	}
	return s.vote(k, x.Session, &x.Result, ended)
}

// onRefusal handles a replica's refusal of a group or a query. If the refusal is temporary, the requests are
// sent again.
func (s *Session) onRefusal(k *conn, x *wire.Refusal, ended []*Call) []*Call {
	if final(x.Reason) {
		s.refuseQueries(k.index, x)
	}
	if s.out.count == 0 {
		return ended
	}
	s.c.retryLoop.hurry()
	for number := max(x.First, s.out.low); number <= x.Last && number < s.out.high; number++ {
		r := s.out.at(number)
		switch {
		case r == nil || r.elsewhere:
		case !final(x.Reason):
			s.postpone(k, r, x)
		default:
			ended = s.refuse(k, r, x, ended)
		}
	}
	return ended
}
