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

	// Outcomes are compared by digest, so a replica that has dropped the value agrees with one that still has it.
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
	req := s.out.at(result.Number)
	if req == nil || req.votes == nil || session != s.session {
		return ended
	}

	// NOT_EXECUTED is not an outcome, since the request may yet be executed. But it can turn the replica's refusal into
	// proof; see hasNotReported.
	if result.Status == request.StatusNotExecuted {
		req.votes.refusals.unexecuted = req.votes.refusals.unexecuted.With(k.index)
		return s.judgeRefusals(k, req, ended)
	}

	equal, won := s.c.addVote(req.votes, k.index, session, result)
	if !s.c.voters.Vouch(equal) {
		return ended
	}

	// Only a different result for the same batch is held against a replica. The other statuses depend on its
	// progress, so correct replicas can disagree about them.
	for i := range (req.votes.outcomes.Heard() &^ equal).All() {
		other := req.votes.results[i]
		if other.N == won.N && other.Status == request.StatusOK && won.Status == request.StatusOK {
			s.falseResult(i, won.Number)
		}
	}

	if call := s.accept(req, &won); call != nil {
		ended = append(ended, call)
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
func (s *Session) onSingle(k *conn, reply *wire.Single, ended []*Call) []*Call {
	if reply.Client != s.id {
		return ended
	}
	s.answerQueries(k, reply)

	req := s.out.at(reply.Result.Number)
	if reply.Result.Status != request.StatusNotExecuted && req != nil {
		s.c.noticeStored()
	}

	// No block will answer a request that has lost its number, so ask the others now instead of after a timeout.
	lost := reply.Result.Status == request.StatusRejected || reply.Result.Status == request.StatusExpired
	awaitsBlock := req != nil && req.votes == nil && !req.elsewhere
	if lost && awaitsBlock && reply.Session == s.session {
		s.ask(req)
		for _, other := range s.c.conns {
			if other != k {
				other.ask(wire.OutcomeQuery{Handle: s.handle, Number: req.number, Session: s.session})
			}
		}
	}

	// The client is about to ask the other replicas, and this answer must count together with theirs.
	if req != nil && req.sent && s.c.streams.phase == returning {
		s.ask(req)
	}
	return s.vote(k, reply.Session, &reply.Result, ended)
}

// onRefusal handles a replica's refusal of a group or a query. If the refusal is temporary, the requests are
// sent again.
func (s *Session) onRefusal(k *conn, refusal *wire.Refusal, ended []*Call) []*Call {
	if final(refusal.Reason) {
		s.refuseQueries(k.index, refusal)
	}

	if s.out.count == 0 {
		return ended
	}
	s.c.retryLoop.hurry()

	// The range is clipped to the window, because a faulty replica could name one that takes for ever to walk.
	for number := max(refusal.First, s.out.low); number <= refusal.Last && number < s.out.high; number++ {
		r := s.out.at(number)
		switch {
		case r == nil || r.elsewhere:
		case !final(refusal.Reason):
			s.postpone(k, r, refusal)
		default:
			ended = s.refuse(k, r, refusal, ended)
		}
	}
	return ended
}
