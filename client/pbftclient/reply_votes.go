package pbftclient

import (
	"github.com/pbft-go/pbft/internal/protocol/replies"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// vote counts a reply for an outstanding request whose votes are being collected individually (see
// Session.ask). All other requests are answered by tallying whole blocks.
func (s *Session) vote(k *conn, session uint64, result *request.Result, ended []*Call) []*Call {
	req := s.out.at(result.Number)
	if req == nil || req.votes == nil || session != s.session {
		return ended
	}

	if result.Status == request.StatusNotExecuted {
		req.votes.NoteUnexecuted(k.index)
		return s.judgeRefusals(k, req, ended)
	}

	c := s.c
	won, confirmed := req.votes.Add(c.voters, k.sender(&c.held.others), replies.OfResult(c.cluster, session, result))
	if !confirmed {
		return ended
	}

	for i := range won.Outvoted.All() {
		s.falseResult(i, req.number)
	}
	if call := s.accept(req, &won.Result); call != nil {
		ended = append(ended, call)
	}
	return ended
}

// ask starts collecting individual votes for a request, if necessary, and returns them.
func (s *Session) ask(r *slot) *replies.Request {
	if r.votes == nil {
		r.votes = new(replies.Request)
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
	stored := reply.Result.Status != request.StatusNotExecuted
	if stored && req != nil {
		s.c.noticeStored()
	}

	// No block will answer a request that has lost its number, so ask the others now instead of after a timeout.
	lost := reply.Result.Status == request.StatusRejected || reply.Result.Status == request.StatusExpired
	awaitsBlock := req != nil && req.votes == nil && !req.elsewhere
	if lost && awaitsBlock && reply.Session == s.session {
		s.ask(req)
		for _, other := range s.c.conns {
			if other != k {
				s.askAbout(req, other)
			}
		}
	}

	if stored && reply.Session == s.session {
		s.recoverMissed(k, &reply.Result)
	}

	// The other replicas have been asked too, or are about to be, and this answer must count together with theirs.
	if req != nil && req.sent && (stored || s.c.streams.phase == returning) {
		s.ask(req)
	}
	return s.vote(k, reply.Session, &reply.Result, ended)
}
