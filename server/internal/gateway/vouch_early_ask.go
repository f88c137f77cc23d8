package gateway

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// To ask for the signatures of a write once it has been executed costs a round trip. A distant replica therefore sends
// an early question together with the write, which its peers answer as soon as they have executed it. Nothing ever
// waits for such an answer: it merely ends the usual round sooner, or makes it unnecessary (docs/internals/answers.md).

// minEarlyTrip is the round trip from which early questions save more time than they cost.
const minEarlyTrip = 10 * time.Millisecond

// earlyPolls holds the polls that a call begins together with its write, until signedDraft or addOutcome takes them.
type earlyPolls struct {
	mu       sync.Mutex
	subjects []pbftv1.Subject // subjects lists what has yet to be asked.
	polls    []*poll
}

type earlyPollsKey struct{}

// expectProof returns a context under which the call's write is accompanied by early questions about the subjects. The
// caller must call end.
func (g *signing) expectProof(ctx context.Context, subjects ...pbftv1.Subject) (_ context.Context, end func()) {
	if len(subjects) == 0 || g.s.backend.RoundTrip() < minEarlyTrip {
		return ctx, func() {}
	}

	early := &earlyPolls{subjects: subjects}
	return context.WithValue(ctx, earlyPollsKey{}, early), func() {
		early.mu.Lock()
		defer early.mu.Unlock()

		early.subjects = nil // An attempt that the call has abandoned may still be admitted.
		for _, p := range early.polls {
			p.finish()
		}
	}
}

// askEarly sends the early questions of a call, if it has any. The order must have been admitted, so that nobody can
// make the peers work without the right to write.
func (g *signing) askEarly(ctx context.Context, o *order) {
	early, ok := ctx.Value(earlyPollsKey{}).(*earlyPolls)
	if !ok {
		return
	}

	members := *g.s.members.Load()
	signers := g.writeSigners.order(members, g.s.index)

	early.mu.Lock()
	defer early.mu.Unlock()
	for _, subject := range early.subjects {
		p := g.newPoll(false)
		p.early = &round{question: earlyQuestionAbout(o, subject), spared: signers}
		p.early.question.ID = p.newID()
		p.ask(p.early, g.peersNeeded(members))
		early.polls = append(early.polls, p)
	}
	early.subjects = nil
}

func earlyQuestionAbout(o *order, subject pbftv1.Subject) message.FetchSignature {
	q := message.FetchSignature{Subject: int32(subject), Caller: request.NameOf(o.client), Index: onceExecuted}
	switch subject {
	case pbftv1.Subject_SUBJECT_GROUP:
		q.Op = signedanswer.QueryOf(&o.group).Question().GetOp()
	case pbftv1.Subject_SUBJECT_OUTCOME:
		q.Op = signedanswer.OutcomeQuery{Client: o.client, Number: o.number}.Op()
	default:
		q.Op = []byte(o.client)
		q.Number = o.number
	}
	return q
}

// pollFor returns the poll in which the call has asked a question early, or else a new one. The caller must finish it.
func (g *signing) pollFor(ctx context.Context, q *message.FetchSignature, own bool) *poll {
	early, ok := ctx.Value(earlyPollsKey{}).(*earlyPolls)
	if !ok {
		return g.newPoll(own)
	}

	early.mu.Lock()
	defer early.mu.Unlock()
	for i, p := range early.polls {
		if asked := &p.early.question; asked.Subject == q.Subject && asked.Number == q.Number && bytes.Equal(asked.Op, q.Op) {
			early.polls = slices.Delete(early.polls, i, i+1)
			return p
		}
	}
	return g.newPoll(own)
}

// continuesEarly reports whether a round's question follows the early one. A peer answers only one of the two.
func (p *poll) continuesEarly(r *round) bool {
	return p.early != nil && r.question.ID == p.early.question.ID+1
}

// spareEarlySigners keeps a new round from asking the peers whose early signatures have arrived. It leaves those
// signatures to collect, which treats them like any others.
func (p *poll) spareEarlySigners(r *round) {
	var signatures []peerSignature
	for range len(p.arriving) {
		if m := <-p.arriving; m.isBlank() {
			p.hear(&m)
		} else {
			signatures = append(signatures, m)
		}
	}

	for _, m := range signatures {
		r.open = r.open.With(m.peer)
		r.skip(m.peer)
		p.arriving <- m
	}
}

// hearEarly turns the answer to the early question into one to the question that has followed it, if it is a signature.
func (p *poll) hearEarly(m *peerSignature) {
	p.early.open = p.early.open.Without(m.peer)
	m.early = true

	if m.isBlank() {
		return // A refusal says nothing about the question that follows.
	}

	if first := p.rounds[0]; p.continuesEarly(first) {
		m.ID = first.question.ID
		first.skip(m.peer)
		p.g.awaited.Delete(peerQuestion{peer: m.peer, id: m.ID})
	}
}
