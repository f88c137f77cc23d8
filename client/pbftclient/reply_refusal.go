package pbftclient

import (
	"fmt"
	"slices"
	"strings"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/wire"
)

// A *RefusedError promises that a request was not executed. f+1 refusals do not prove that, because the one
// correct replica among them may not have executed the client's grant yet, so the client waits for a quorum. A
// key can also lose its rights after its request was executed. A refusal therefore counts as proof only if the
// replica would have reported the execution before refusing.

const (
	// refusalGrace is how long a quorum must keep refusing a request before the client ends it, unless the
	// refusals are conclusive on their own. Replicas of earlier releases refuse without catching up first.
	refusalGrace = 2 * time.Second

	// maxReason is the length to which the text of a refusal is truncated, in bytes.
	maxReason = 2048
)

// refusals holds the replicas' final refusals of one request or query.
type refusals struct {
	reasons quorum.Tally[pbftv1.RefusalReason]
	texts   quorum.Tally[string]

	unexecuted quorum.Set // unexecuted holds the replicas that have answered NOT_EXECUTED.
	proving    quorum.Set // proving holds the refusing replicas that would have reported an execution.

	repeatAt int64      // repeatAt is when refusalGrace ends, or 0 if no quorum has refused yet.
	repeated quorum.Set // repeated holds the replicas that have refused since then.
}

// final reports whether a refusal is permanent, so that sending the request again does not help.
func final(r pbftv1.RefusalReason) bool {
	return r == pbftv1.RefusalReason_REFUSAL_REASON_INVALID || r == pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED
}

func (v *refusals) add(replica int, x *wire.Refusal) {
	v.reasons.Add(replica, x.Reason)
	v.texts.Add(replica, strings.Clone(x.Message[:min(len(x.Message), maxReason)]))
}

func (v *refusals) drop(replica int) {
	v.reasons.Drop(replica)
	v.texts.Drop(replica)
	for _, s := range []*quorum.Set{&v.unexecuted, &v.proving, &v.repeated} {
		*s = s.Without(replica)
	}
}

// err returns the error for the refusals of a quorum.
func (v *refusals) err(voters quorum.Voters) *RefusedError {
	reason, _ := v.reasons.Agreed(voters)
	if !final(reason) {
		reason = pbftv1.RefusalReason_REFUSAL_REASON_INVALID
	}
	return &RefusedError{
		Reason:  strings.TrimPrefix(reason.String(), "REFUSAL_REASON_"),
		Message: escape.Printable(quorum.Explain(&v.texts, voters)),
	}
}

// refuse records a final refusal of a request. The first refusal causes the request to be sent to all replicas,
// because the replica that refused it may be faulty.
func (s *Session) refuse(k *conn, req *slot, refusal *wire.Refusal, ended []*Call) []*Call {
	refused := &s.ask(req).refusals
	if refused.reasons.Heard() == 0 {
		req.markLost()
	}

	refused.add(k.index, refusal)
	if refused.repeatAt != 0 && s.c.clock >= refused.repeatAt {
		refused.repeated = refused.repeated.With(k.index)
	}
	return s.judgeRefusals(k, req, ended)
}

// judgeRefusals ends a request if its refusals are conclusive. It is called whenever replica k has refused the
// request or answered NOT_EXECUTED.
func (s *Session) judgeRefusals(k *conn, req *slot, ended []*Call) []*Call {
	c := s.c
	refused := &req.votes.refusals
	refusers := refused.reasons.Heard()
	if refusers.Has(k.index) && s.hasNotReported(k, req) {
		refused.proving = refused.proving.With(k.index)
	}

	if !c.voters.Decide(refusers) {
		return ended
	}
	if refused.repeatAt == 0 {
		refused.repeatAt = c.clock + int64(refusalGrace)
	}

	// A working replica that has not refused may be ahead of the others, and have accepted the request. It may also be
	// faulty and stay silent, so it is waited for only until a quorum refuses again after the grace period.
	undecided := c.voters.Where(func(i int) bool {
		return c.conns[i].connected() && c.conns[i].normal && !refusers.Has(i)
	})
	conclusive := undecided == 0 && c.voters.Decide(refused.proving)
	if conclusive || c.voters.Decide(refused.repeated) {
		return append(ended, s.endRefused(req, refused.err(c.voters)))
	}
	return ended
}

// hasNotReported reports whether the client can be sure that replica k has not reported the request as
// executed. It cannot be sure if a reply may have been lost with an earlier stream, or if the replica has sent
// a block that is not confirmed yet, since a mere digest may cover the request.
func (s *Session) hasNotReported(k *conn, req *slot) bool {
	replyMayBeLost := k.reopenedAt > req.begun && !req.votes.refusals.unexecuted.Has(k.index)
	if replyMayBeLost || req.votes.outcomes.Heard().Has(k.index) {
		return false
	}

	return !s.blocks.Unconfirmed(k.index, req.begun)
}

// endRefused ends a request that was sent but that the replicas will not answer. The error is a *RefusedError
// only if a quorum proves that the request was not executed, and otherwise an *UnknownError.
func (s *Session) endRefused(r *slot, refusal *RefusedError) *Call {
	s.c.noteRefusal(refusal)
	if r.votes != nil && s.c.voters.Decide(r.votes.refusals.proving) {
		return s.end(r, Result{}, r.votes.refusals.err(s.c.voters))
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
func (s *Session) refuseQueries(replica int, refusal *wire.Refusal) {
	for _, q := range slices.Clone(s.queries) {
		if q.number != refusal.First || q.number != refusal.Last {
			continue
		}

		refused := &q.votes.refusals
		refused.add(replica, refusal)
		if s.c.voters.Decide(refused.reasons.Heard()) {
			q.fail(refused.err(s.c.voters))
			s.forget(q)
		}
	}
}
