package gateway

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// stragglerWait is how long signatures are still compared and timed once a proof no longer needs them. Together with
// maxProofs, it bounds the number of open questions that a silent peer can cause.
const stragglerWait = time.Second

var errFewSigners = errors.New("too few replicas sign its answer: they are down or behind")

// A poll gathers the signatures for one caller's question, in at most proofAttempts rounds. A signature covers the
// caller's nonce and not the round, so it also counts in every later round in which this replica has the same answer.
type poll struct {
	g        *signing
	own      bool               // own is set if the caller wants only this replica's signature.
	arriving chan peerSignature // arriving has room for one signature of each member in each round.
	heard    []peerSignature
	rounds   []*round
	early    *round // early has the question that was sent together with the write, if any.
	lastID   uint64
}

// A round is one attempt of a poll.
type round struct {
	question message.FetchSignature
	began    time.Time
	open     quorum.Set // open holds the peers that have been asked, until they answer.
	spared   []int      // spared holds the peers that have not been asked, quickest first.

	ours Draft         // ours is this replica's answer, if it has one. It leaves out the result, which may be large.
	work time.Duration // work is how long that answer took.

	ranking *signerRanking // ranking is nil if the peers are not timed.
	chosen  quorum.Set     // chosen holds the peers that were asked first.
	widened time.Time      // widened is when the others were asked too, if they had been spared.
}

// skip keeps a round from asking a peer.
func (r *round) skip(peer int) {
	r.spared = slices.DeleteFunc(slices.Clone(r.spared), func(other int) bool { return other == peer })
}

func (g *signing) newPoll(own bool) *poll {
	room := (1 + proofAttempts) * len(*g.s.members.Load())
	return &poll{g: g, own: own, arriving: make(chan peerSignature, room), lastID: rand.Uint64()}
}

// newID returns the id of the poll's next question. The ids are consecutive, which tells the peers what a question
// follows.
func (p *poll) newID() uint64 {
	p.lastID++
	return p.lastID
}

// gather makes one attempt to have this replica's answer signed. The peers work out their answers at the same time as
// this replica, so it takes a single round trip. If too few of them sign, it returns the draft together with the error.
func (p *poll) gather(ctx context.Context, q message.FetchSignature, patience time.Duration) (*Draft, error) {
	s := p.g.s
	r := p.begin(q)

	var draft *Draft
	drafted := make(chan *Draft, 1)
	p.g.s.backend.Draft(s.index, &r.question, func(d *Draft) { drafted <- d })
	select {
	case draft = <-drafted:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-s.port.Stopping().Done():
		return nil, api.ErrStopping
	}
	if draft.Err != nil {
		return nil, draft.Err
	}
	r.work = time.Since(r.began)
	r.ours = Draft{Statement: draft.Statement, N: draft.N, Anchor: draft.Anchor}

	// A small question can have a large answer, which stays in memory while the signatures are awaited.
	if l := api.LoadOf(ctx); l != nil {
		size := len(draft.Answer.GetResult()) + len(draft.Receipt.GetOp()) + len(draft.Receipt.GetResult())
		for _, result := range draft.Results {
			size += len(result)
		}
		if err := l.Add(size); err != nil {
			return nil, err
		}
	}

	if err := p.collect(ctx, r, draft, patience); err != nil {
		return draft, fmt.Errorf("%w; try another replica", err)
	}
	return draft, nil
}

// begin starts a round, and sends its question to as many peers as should work on it.
func (p *poll) begin(q message.FetchSignature) *round {
	q.ID = p.newID()
	r := &round{question: q, began: time.Now()}
	p.rounds = append(p.rounds, r)
	if p.own {
		return r
	}

	members := *p.g.s.members.Load()
	r.spared = members
	r.ranking = p.g.rankingFor(&q)

	// How many must sign is known only with the draft. It is rarely more than f+1, and collect then asks further peers.
	wanted := len(members)
	switch {
	case r.ranking == nil:
	case r.ranking.takeProbe(q.Subject, r.began):
		r.question.ID = p.newID() // A probe follows nothing, because a peer that has signed early must be timed too.
	default:
		r.spared = r.ranking.order(members, p.g.s.index)
		wanted = p.g.peersNeeded(members)
	}

	if p.continuesEarly(r) {
		p.spareEarlySigners(r)
	}
	p.ask(r, wanted)
	return r
}

// ask sends a round's question to spared peers, until the wanted number of answers is outstanding or no peer is left.
func (p *poll) ask(r *round, wanted int) {
	for len(r.spared) > 0 && r.open.Len() < wanted {
		peer := r.spared[0]
		r.spared = r.spared[1:]
		if peer == p.g.s.index {
			continue
		}

		key := peerQuestion{peer: peer, id: r.question.ID}
		p.g.awaited.Store(key, p.arriving)
		if p.g.s.send(peer, &r.question) {
			r.open = r.open.With(peer)
		} else {
			p.g.awaited.Delete(key)
		}
	}
}

// widen asks all spared peers. If they were asked one by one, faulty peers could add up their delays.
func (p *poll) widen(r *round) {
	if len(r.spared) > 0 {
		r.widened = time.Now()
		p.ask(r, protocol.MaxReplicas)
	}
}

// hear records a signature that has arrived for any round.
func (p *poll) hear(m *peerSignature) {
	if p.early != nil && m.ID == p.early.question.ID {
		p.hearEarly(m)
	}

	p.heard = append(p.heard, *m)
	for _, r := range p.rounds {
		if r.question.ID == m.ID {
			r.open = r.open.Without(m.peer)
		}
	}
}

// confirms reports whether m is a valid signature of a round's answer. If so, it also tells the ranking how long that
// took. A false signature or a refusal is not timed, or it would be an easy way to seem quick.
func (p *poll) confirms(r *round, m peerSignature) bool {
	if !p.g.confirms(m, &r.ours, pbftv1.Subject(r.question.Subject) == pbftv1.Subject_SUBJECT_RECEIPT) {
		return false
	}

	if r.ranking != nil && m.ID == r.question.ID {
		asked := r.began
		if !r.widened.IsZero() && !r.chosen.Has(m.peer) {
			asked = r.widened
		}
		r.ranking.measure(m.peer, m.arrived.Sub(asked), r.work, m.early)
	}
	return true
}

// signAtOnce adds this replica's signature to a draft, and those from earlier rounds that it needs and that fit it. It
// returns the signers.
func (p *poll) signAtOnce(r *round, draft *Draft, needed int) (signed quorum.Set) {
	own, counts := p.g.addOwnSignature(r.question.ID, draft)
	if counts {
		signed = signed.With(own.peer)
	}

	for _, m := range p.heard {
		if signed.Len() < needed && m.peer != own.peer && !signed.Has(m.peer) && p.confirms(r, m) {
			addSignature(draft, m)
			signed = signed.With(m.peer)
		}
	}

	p.heard = append(p.heard, own) // It may be needed as evidence.
	return signed
}

// collect adds the needed number of signatures to a draft that has just been made.
func (p *poll) collect(ctx context.Context, r *round, draft *Draft, patience time.Duration) error {
	needed := signaturesNeeded(draft)
	if p.own {
		needed = 1
	}
	signed := p.signAtOnce(r, draft, needed)
	p.ask(r, needed-signed.Len())
	r.chosen = r.open

	var hedge <-chan time.Time
	if r.ranking != nil && len(r.spared) > 0 {
		hedge = time.After(min(r.ranking.limit(r.chosen, r.work)-time.Since(r.began), patience))
		defer func() {
			if !r.widened.IsZero() {
				r.ranking.demote(r.chosen&^signed, time.Since(r.began))
			}
		}()
	}

	// The round trip may be longer than measured, so there is no hurry unless a second attempt could end differently.
	late := time.After(patience + time.Second)
	failure := errFewSigners
	var differing quorum.Set
	for signed.Len() < needed {
		if (signed | r.open).Len() < needed {
			p.widen(r)
		}
		if (signed | r.open).Len() < needed {
			return failure
		}

		select {
		case m := <-p.arriving:
			p.hear(&m)
			switch {
			case signed.Has(m.peer):
				continue
			case p.confirms(r, m):
				addSignature(draft, m)
				signed = signed.With(m.peer)
			case m.ID == r.question.ID && isClaim(m, draft):
				// The voter may have answered from another state, in which case a second attempt could succeed.
				differing = differing.With(m.peer)
				failure = errNoAgreement
			default:
				continue
			}
			if differing != 0 {
				late = time.After(p.waitAfterDissent(r, (signed|differing).Len() >= needed, patience))
			}
		case <-hedge:
			p.widen(r)
		case <-late:
			return failure
		case <-ctx.Done():
			return failure
		}
	}

	p.addClocks(ctx, r, draft, signed, patience)
	return nil
}

// waitAfterDissent returns how long a round in which voters differ waits for the others.
//
// Once enough have answered, the others may be frozen, and a read that has raced with a write is better asked again.
// That loses nothing, because their signatures still count. The wait grows, since a liar must not be able to use up the
// rounds before a distant voter has answered.
func (p *poll) waitAfterDissent(r *round, enough bool, patience time.Duration) time.Duration {
	if !enough || !racesWithWrites(&r.question) || len(p.rounds) == proofAttempts {
		return patience
	}
	return min(patience, time.Duration(len(p.rounds))*time.Since(p.rounds[0].began))
}

// finish closes the poll. It waits in the background for the signatures that are still outstanding, because they show
// who is quick, and who lies.
func (p *poll) finish() {
	if !p.awaitsStragglers() {
		p.conclude()
		return
	}

	go func() {
		defer p.conclude()

		last := p.rounds[len(p.rounds)-1]
		isTimed := last.ranking != nil && last.ours.Statement != nil
		late := time.After(stragglerWait)
		for p.awaitsStragglers() {
			select {
			case m := <-p.arriving:
				p.hear(&m)
				if isTimed {
					p.confirms(last, m)
				}
			case <-late:
				if isTimed {
					for peer := range last.open.All() {
						last.ranking.measure(peer, time.Since(last.began), last.work, false)
					}
				}
				return
			case <-p.g.s.port.Stopping().Done():
				return
			}
		}
	}()
}

// awaitsStragglers reports whether any signature is outstanding that could be compared with an answer of this replica.
func (p *poll) awaitsStragglers() bool {
	return slices.ContainsFunc(p.rounds, func(r *round) bool { return r.open != 0 && r.ours.Statement != nil })
}

// conclude withdraws the open questions, and keeps the evidence that the poll has yielded.
func (p *poll) conclude() {
	if p.early != nil {
		p.withdraw(p.early)
	}
	for _, r := range p.rounds {
		p.withdraw(r)
		p.g.keepFalse(r, p.heard)
	}
}

func (p *poll) withdraw(r *round) {
	for peer := range r.open.All() {
		p.g.awaited.Delete(peerQuestion{peer: peer, id: r.question.ID})
	}
}

// provable maps the subjects on which correct replicas cannot differ to the subjects of their exhibits.
var provable = map[pbftv1.Subject]string{
	pbftv1.Subject_SUBJECT_READ: evidence.Read, pbftv1.Subject_SUBJECT_RECEIPT: evidence.Receipt,
}

// keepFalse keeps an exhibit against each peer that has signed another result in a round than a quorum. The caller of a
// proof never sees those signatures, so nobody else could expose such a peer.
func (g *signing) keepFalse(r *round, heard []peerSignature) {
	subject := provable[pbftv1.Subject(r.question.Subject)]
	draft := &r.ours
	if subject == "" || draft.Statement == nil {
		return
	}

	question, result := splitStatement(draft)
	statement := func(m peerSignature) *pbftv1.SignedStatement {
		_, signed := signedBytes(subject == evidence.Receipt, slices.Concat(question, m.Result[:]), m.Signature)
		return &pbftv1.SignedStatement{Replica: uint32(m.peer), Signed: signed, Signature: m.Bytes[:]}
	}

	// A peer without a result has claimed nothing, and correct replicas may read different values in different batches.
	alike := slices.DeleteFunc(slices.Clone(heard), func(m peerSignature) bool {
		return m.ID != r.question.ID || m.Result.IsZero() || (subject == evidence.Read && m.N != draft.N)
	})

	for _, accused := range alike {
		nodes := g.s.config().Nodes
		if accused.Result == result || accused.peer >= len(nodes) || !g.inquiries[accused.peer].Allow() {
			continue
		}

		exhibit := &pbftv1.Exhibit{Subject: subject, Key: nodes[accused.peer].Key, Accused: statement(accused)}
		for _, m := range alike {
			if s := statement(m); m.Result == result && evidence.Valid(draft.Anchor, subject, s) {
				exhibit.Against = append(exhibit.Against, s)
			}
		}
		_ = g.s.backend.KeepExhibit(exhibit) // It refuses whatever proves nothing.
	}
}
