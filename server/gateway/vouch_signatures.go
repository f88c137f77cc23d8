package gateway

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/zip215"
	"github.com/pbft-go/pbft/internal/replica/backend"
	"github.com/pbft-go/pbft/server/message"
)

// maxProofs is how many times per second a replica gathers signatures. It signs twice as often for each peer, so that
// only a faulty one runs out.
const maxProofs = 4000

// signing signs this replica's answers, and gathers the signatures of its peers (docs/receipts.md).
type signing struct {
	s       *Server
	drafter backend.Drafter // drafter is nil unless the backend is a replica.
	key     atomic.Pointer[crypto.Signer]
	callers callRate
	prompt  callRate // prompt paces the pages that are not held back.
	signers signerRanking
	peers   [protocol.MaxReplicas]*rate.Limiter
	awaited sync.Map // awaited maps the peerQuestion of each open question to a chan peerSignature.

	verifier  zip215.Verifier
	inquiries [protocol.MaxReplicas]*rate.Limiter // inquiries limits the attempts to prove each peer wrong.
}

type peerQuestion struct {
	peer int
	id   uint64
}

type peerSignature struct {
	peer int
	*message.Signature
}

func newSigning(s *Server) *signing {
	g := &signing{s: s, callers: newCallRate(maxProofs), prompt: newPromptRate()}
	g.drafter, _ = s.backend.(backend.Drafter)
	for i := range g.peers {
		g.peers[i] = rate.NewLimiter(2*maxProofs, 2*maxProofs)
		g.inquiries[i] = rate.NewLimiter(1, proofAttempts)
	}
	return g
}

// signedBytes returns what the signature m covers if its signer has made the statement of a receipt or an answer.
func signedBytes(receipt bool, statement []byte, m *message.Signature) (crypto.Tag, []byte) {
	if receipt {
		return crypto.TagReply, statement
	}
	return signedanswer.Tag, signedanswer.Dated(statement, m.N, m.TimeUS)
}

// splitStatement cuts off the digest of the result, with which both receipts and answers end.
func splitStatement(d *backend.Draft) (question []byte, result crypto.Digest) {
	end := len(d.Statement) - len(result)
	return d.Statement[:end], crypto.Digest(d.Statement[end:])
}

func (g *signing) sign(id uint64, d *backend.Draft) *message.Signature {
	m := &message.Signature{ID: id, N: d.N, TimeUS: d.TimeUS}
	if key := g.key.Load(); key != nil && d.Err == nil {
		tag, signed := signedBytes(d.Receipt != nil, d.Statement, m)
		_, m.Result = splitStatement(d)
		m.Bytes = key.Sign(g.s.cluster, tag, signed)
	}
	return m
}

// serve answers a peer's question, unless the peer has used up its budget. It signs outside the executor.
func (g *signing) serve(peer int, q *message.FetchSignature) {
	if g.drafter == nil || !g.peers[peer].Allow() {
		return
	}

	g.drafter.Draft(peer, q, func(d *backend.Draft) {
		go func() { g.s.send(peer, g.sign(q.ID, d)) }()
	})
}

// take passes on the first signature that a peer sends for an open question.
func (g *signing) take(peer int, m *message.Signature) {
	if to, ok := g.awaited.LoadAndDelete(peerQuestion{peer: peer, id: m.ID}); ok {
		to.(chan peerSignature) <- peerSignature{peer: peer, Signature: m}
	}
}

// A poll holds the signatures for one question.
type poll struct {
	members  []int
	asked    int // asked counts the replicas that were asked, including this one.
	arriving chan peerSignature
	heard    []peerSignature

	began  time.Time
	trip   time.Duration // trip is the round trip, if any peers have been chosen.
	chosen quorum.Set    // chosen holds the peers that were asked in place of others, until they have signed in time.
	spared []int         // spared holds those others, until they are asked too.
}

// ask opens a question and, unless own is set, sends it to as many peers as should work on it.
func (g *signing) ask(q *message.FetchSignature, own bool) *poll {
	p := &poll{members: *g.s.members.Load(), asked: 1, began: time.Now()}
	q.ID = rand.Uint64()

	enough := len(p.members)
	sparing := isCostly(q)
	if sparing {
		enough = protocol.WeakQuorum(len(p.members))
		p.members = g.signers.order(p.members, g.s.index)
		p.trip = g.s.backend.RoundTrip()
	}

	// The channel has room for one signature from each member and for this replica's own, so take never blocks.
	p.arriving = make(chan peerSignature, len(p.members)+1)
	for _, peer := range p.members {
		g.awaited.Store(peerQuestion{peer: peer, id: q.ID}, p.arriving)
		switch {
		case own || peer == g.s.index:
		case sparing && p.asked >= enough:
			p.spared = append(p.spared, peer)
		case g.s.send(peer, q):
			p.asked++
			if sparing {
				p.chosen = p.chosen.With(peer)
			}
		}
	}
	return p
}

// askSpared sends a question to the peers that have not had it.
func (g *signing) askSpared(p *poll, q *message.FetchSignature) {
	for _, peer := range p.spared {
		if g.s.send(peer, q) {
			p.asked++
		}
	}
	p.spared = nil
}

// finish closes a question in the background, once its signatures have been compared with d, which may be nil.
func (g *signing) finish(p *poll, q *message.FetchSignature, d *backend.Draft) {
	var ours backend.Draft // It leaves out the result, which may be large.
	if d != nil {
		ours = backend.Draft{Statement: d.Statement, N: d.N, Anchor: d.Anchor}
	}

	go func() {
		if subject := provable[pbftv1.Subject(q.Subject)]; subject != "" && ours.Statement != nil {
			g.keepFalse(p, subject, &ours)
		}
		for _, peer := range p.members {
			g.awaited.Delete(peerQuestion{peer: peer, id: q.ID})
		}
	}()
}

// gather makes one attempt to have this replica's answer signed by enough voters or, if own is set, by itself. The
// peers work out their answers at the same time as this replica, so it takes a single round trip. If too few of them
// sign, it returns the draft together with the error.
func (g *signing) gather(
	ctx context.Context, q message.FetchSignature, own bool, patience time.Duration,
) (*backend.Draft, error) {
	s := g.s
	poll := g.ask(&q, own)
	var draft *backend.Draft
	defer func() { g.finish(poll, &q, draft) }()

	drafted := make(chan *backend.Draft, 1)
	g.drafter.Draft(s.index, &q, func(d *backend.Draft) { drafted <- d })
	select {
	case draft = <-drafted:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-s.stopping:
		return nil, errStopping
	}
	if draft.Err != nil {
		return nil, draft.Err
	}

	// A small question can have a large answer, which stays in memory while the signatures are awaited.
	if l, ok := ctx.Value(loadKey{}).(*load); ok {
		size := len(draft.Answer.GetResult()) + len(draft.Receipt.GetOp()) + len(draft.Receipt.GetResult())
		for _, result := range draft.Results {
			size += len(result)
		}
		if err := l.add(size); err != nil {
			return nil, err
		}
	}

	// This replica's signature is counted like any other, and so only if the replica has a vote.
	poll.arriving <- peerSignature{peer: s.index, Signature: g.sign(q.ID, draft)}

	voters := quorum.NewVoters(draft.Anchor.Voters...)
	needed := signedanswer.Needed(draft.Anchor, draft.Answer)
	if own {
		needed = 1
	} else if draft.Receipt != nil {
		// The verifier's file may list newcomers as if they had a vote.
		needed = min(voters.Quorum(), request.KeyHolders(draft.Anchor.Keys).WitnessesWithNewcomer())
	}

	if err := g.collect(ctx, poll, &q, draft, needed, patience); err != nil {
		return draft, fmt.Errorf("%w; try another replica", err)
	}
	return draft, nil
}

// collect adds the needed number of signatures to a draft that has just been made.
func (g *signing) collect(
	ctx context.Context, p *poll, q *message.FetchSignature, draft *backend.Draft, needed int, patience time.Duration,
) error {
	// The peers have had the same work to do as this replica.
	expected := 2*time.Since(p.began) + p.trip
	var hedge <-chan time.Time
	if len(p.spared) > 0 {
		hedge = time.After(expected + hedgeSlack - time.Since(p.began))
	}
	defer func() { g.signers.demote(p.chosen) }()

	// The round trip may be longer than measured, so there is no hurry unless a second attempt could end differently.
	late := time.After(patience + time.Second)
	failure := errFewSigners
	voters := quorum.NewVoters(draft.Anchor.Voters...)
	for needed > 0 {
		if p.asked-len(p.heard) < needed {
			g.askSpared(p, q)
		}
		if p.asked-len(p.heard) < needed {
			return failure
		}

		select {
		case m := <-p.arriving:
			p.heard = append(p.heard, m)
			switch {
			case !voters.Has(m.peer) || m.Bytes == [crypto.SignatureSize]byte{}:
				// The replica has no vote, or had no answer to sign. Neither is a disagreement.
			case g.addSignature(draft, m):
				needed--
				if time.Since(p.began) <= expected+promptSlack {
					p.chosen = p.chosen.Without(m.peer)
				}
			default:
				// The voter may have answered from another state, in which case a second attempt could succeed.
				late = time.After(patience)
				failure = errNoAgreement
			}
		case <-hedge:
			g.askSpared(p, q)
		case <-late:
			return failure
		case <-ctx.Done():
			return failure
		}
	}
	return nil
}

var errFewSigners = errors.New("too few replicas sign its answer: they are down, behind, or run an earlier release")

// addSignature adds a voter's signature to a draft, and reports whether it is valid. It leaves out the crafted
// signatures that only ZIP 215 accepts, because they are slow to verify in other languages.
func (g *signing) addSignature(d *backend.Draft, m peerSignature) bool {
	tag, signed := signedBytes(d.Receipt != nil, d.Statement, m.Signature)
	signed = crypto.SignedBytes(d.Anchor.Cluster, tag, signed)
	replica := uint32(m.peer)

	switch {
	case !g.verifier.Strict(zip215.Signed{Key: d.Anchor.Keys[m.peer], Message: signed, Signature: m.Bytes[:]}),
		!signedanswer.FitsJSON(m.N, m.TimeUS):
		return false
	case d.Receipt != nil:
		d.Receipt.Signatures = append(d.Receipt.Signatures, &pbftv1.ReceiptSignature{Replica: replica, Signature: m.Bytes[:]})
	default:
		d.Answer.Signatures = append(d.Answer.Signatures,
			&pbftv1.AnswerSignature{Replica: replica, N: m.N, TimeUs: m.TimeUS, Signature: m.Bytes[:]})
	}
	return true
}
