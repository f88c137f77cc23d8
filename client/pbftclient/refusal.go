package pbftclient

import (
	"fmt"
	"slices"
	"strings"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/wire"
)

// A *RefusedError promises that a request was not executed. f+1 refusals do not prove that, because the
// correct replica among them may not have executed the client's grant yet, so it takes a quorum. A
// key can also lose its rights after its request was executed. A refusal therefore proves something
// only if the replica would have reported the execution first.

const (
	// refusalGrace is how long a quorum must keep refusing a request while another replica does not.
	// Replicas of earlier releases refuse without catching up first.
	refusalGrace = 2 * time.Second

	// maxReason bounds the text that is kept of a refusal, in bytes.
	maxReason = 2048
)

// refusals are the final refusals of one request or query.
type refusals struct {
	reasons agree.Tally[pbftv1.RefusalReason]
	texts   agree.Tally[string]

	unexecuted agree.Set // unexecuted holds the replicas that said that they have not executed the request.
	proving    agree.Set // proving holds the refusers that would have reported its execution.

	repeatAt int64     // repeatAt is when refusalGrace ends, or 0 if no quorum has refused yet.
	repeated agree.Set // repeated holds the replicas that have refused since then.
}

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
	for _, s := range []*agree.Set{&v.unexecuted, &v.proving, &v.repeated} {
		*s = s.Without(replica)
	}
}

// err returns the error for the refusals of a quorum.
func (v *refusals) err(voters agree.Voters) *RefusedError {
	reason, _ := v.reasons.Agreed(voters)
	if !final(reason) {
		reason = pbftv1.RefusalReason_REFUSAL_REASON_INVALID
	}
	return &RefusedError{
		Reason:  strings.TrimPrefix(reason.String(), "REFUSAL_REASON_"),
		Message: cli.Printable(agree.Explain(&v.texts, voters)),
	}
}

// refuse records a final refusal of a request. After the first one the request goes to all replicas,
// because the refuser may be faulty.
func (s *Session) refuse(k *conn, r *slot, x *wire.Refusal, ended []*Call) []*Call {
	v := &s.ask(r).refusals
	if v.reasons.Heard() == 0 {
		r.markLost()
	}
	v.add(k.index, x)
	if v.repeatAt != 0 && s.c.clock >= v.repeatAt {
		v.repeated = v.repeated.With(k.index)
	}
	return s.judgeRefusals(k, r, ended)
}

// judgeRefusals ends a request if the refusals are final, now that replica k has spoken about it.
func (s *Session) judgeRefusals(k *conn, r *slot, ended []*Call) []*Call {
	c, v := s.c, &r.votes.refusals
	refusers := v.reasons.Heard()
	if refusers.Has(k.index) && s.hasNotReported(k, r) {
		v.proving = v.proving.With(k.index)
	}
	if !c.voters.Decide(refusers) {
		return ended
	}
	if v.repeatAt == 0 {
		v.repeatAt = c.clock + int64(refusalGrace)
	}
	undecided := c.voters.Where(func(i int) bool {
		return c.conns[i].connected() && c.conns[i].normal && !refusers.Has(i)
	})
	if undecided == 0 && c.voters.Decide(v.proving) || c.voters.Decide(v.repeated) {
		return append(ended, s.endRefused(r, v.err(c.voters)))
	}
	return ended
}

// hasNotReported reports whether a replica would have told the client of a request's execution, and
// has not. A block of which only the digest is known may be such a report.
func (s *Session) hasNotReported(k *conn, r *slot) bool {
	if k.reopenedAt > r.begun && !r.votes.refusals.unexecuted.Has(k.index) || r.votes.outcomes.Heard().Has(k.index) {
		return false
	}
	pending := func(b blockVote) bool { return b.n != 0 && !b.done && b.at >= r.begun }
	return k.index >= len(s.tally.rings) || !slices.ContainsFunc(s.tally.rings[k.index], pending)
}

// endRefused ends a request that was sent, and that the replicas will not answer.
func (s *Session) endRefused(r *slot, refusal *RefusedError) *Call {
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
		Cause: fmt.Errorf("the client was shut out (%s)", refusal.Reason),
	}
}

// refuseQueries counts a final refusal of queries for outcomes.
func (s *Session) refuseQueries(replica int, x *wire.Refusal) {
	for _, q := range slices.Clone(s.queries) {
		if q.number != x.First || q.number != x.Last {
			continue
		}
		v := &q.votes.refusals
		v.add(replica, x)
		if s.c.voters.Decide(v.reasons.Heard()) {
			q.fail(v.err(s.c.voters))
			s.forget(q)
		}
	}
}
