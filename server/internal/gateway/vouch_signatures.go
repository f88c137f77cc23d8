package gateway

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/zip215"
)

// maxProofs is how many times per second a replica gathers signatures. It signs twice as often for each peer, so that
// only a faulty one runs out.
const maxProofs = 4000

// signing signs this replica's answers, and gathers the signatures of its peers (docs/audit.md#receipts).
type signing struct {
	s       *Server
	key     atomic.Pointer[crypto.Signer]
	callers callRate
	prompt  callRate // prompt paces the pages that are not held back.
	peers   [protocol.MaxReplicas]*rate.Limiter
	awaited sync.Map // awaited maps the peerQuestion of each open question to a chan peerSignature.

	rooms [protocol.MaxReplicas]*waitingRoom

	writeSigners *signerRanking
	pageSigners  *signerRanking

	verifier  zip215.Verifier
	inquiries [protocol.MaxReplicas]*rate.Limiter // inquiries limits the attempts to prove each peer wrong.

	concessions [protocol.MaxReplicas]*rate.Limiter // concessions limits the gaps that each peer may ask for.
}

type peerQuestion struct {
	peer int
	id   uint64
}

type peerSignature struct {
	peer    int
	arrived time.Time
	early   bool // early is set if the signature answers an early question.
	*message.Signature
}

// isBlank reports whether the peer has had no answer to sign.
func (m peerSignature) isBlank() bool { return m.Bytes == [crypto.SignatureSize]byte{} }

func newSigning(s *Server) *signing {
	g := &signing{s: s, callers: newCallRate(maxProofs), prompt: newPromptRate()}
	g.writeSigners = newSignerRanking(writeTerms)
	g.pageSigners = newSignerRanking(pageTerms)
	for i := range g.peers {
		g.peers[i] = rate.NewLimiter(2*maxProofs, 2*maxProofs)
		g.rooms[i] = newWaitingRoom()
		g.inquiries[i] = rate.NewLimiter(1, proofAttempts)
		g.concessions[i] = rate.NewLimiter(maxConcessions, maxConcessions)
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
func splitStatement(d *Draft) (question []byte, result crypto.Digest) {
	end := len(d.Statement) - len(result)
	return d.Statement[:end], crypto.Digest(d.Statement[end:])
}

// sign returns the signature of a draft, which is blank if there is no key or no answer.
func (g *signing) sign(key *crypto.Signer, id uint64, d *Draft) *message.Signature {
	m := &message.Signature{ID: id, N: d.N, TimeUS: d.TimeUS}
	if key != nil && d.Err == nil {
		tag, signed := signedBytes(d.Receipt != nil, d.Statement, m)
		_, m.Result = splitStatement(d)
		m.Bytes = key.Sign(g.s.cluster, tag, signed)
	}
	return m
}

// serve answers a peer's question, unless the peer has used up its budget. It signs outside the executor.
func (g *signing) serve(peer int, q *message.FetchSignature) {
	if awaited, isEarly := awaitedBy(q); isEarly {
		g.rooms[peer].add(q, awaited)
		return
	}

	if !g.rooms[peer].hasAnswered(q) && g.peers[peer].Allow() {
		g.s.backend.Draft(peer, q, func(d *Draft) {
			go func() {
				g.concedeGap(peer, q, d)
				g.reply(peer, q.ID, d)
			}()
		})
	}
}

func (g *signing) reply(peer int, id uint64, d *Draft) {
	g.s.send(peer, g.sign(g.key.Load(), id, d))
}

// take passes on the first signature that a peer sends for an open question.
func (g *signing) take(peer int, m *message.Signature) {
	to, ok := g.awaited.LoadAndDelete(peerQuestion{peer: peer, id: m.ID})
	if !ok {
		return
	}

	select {
	case to.(chan peerSignature) <- peerSignature{peer: peer, arrived: time.Now(), Signature: m}:
	default: // The channel can be full only if members have been added during the poll.
	}
}

// gather is like poll.gather, for a question that gets a single attempt.
func (g *signing) gather(
	ctx context.Context, q message.FetchSignature, patience time.Duration,
) (*Draft, error) {
	p := g.pollFor(ctx, &q, false)
	defer p.finish()
	return p.gather(ctx, q, patience)
}

// peersNeeded returns how many peers must sign a statement that takes f+1 signatures.
func (g *signing) peersNeeded(members []int) int {
	if slices.Contains(members, g.s.index) {
		return protocol.WeakQuorum(len(members)) - 1
	}
	return protocol.WeakQuorum(len(members))
}

// signaturesNeeded returns how many voters must sign a draft.
func signaturesNeeded(d *Draft) int {
	if d.Receipt == nil {
		return signedanswer.Needed(d.Anchor, d.Answer)
	}

	// The verifier's file may list newcomers as if they had a vote.
	return min(protocol.Quorum(len(d.Anchor.Voters)), request.KeyHolders(d.Anchor.Keys).WeakQuorumWithNewcomer())
}

// confirms reports whether m is a voter's valid signature of a draft's statement. It refuses the crafted signatures
// that only ZIP 215 accepts, because they are slow to verify in other languages.
func (g *signing) confirms(m peerSignature, d *Draft, receipt bool) bool {
	// An invalid signature is the slowest to check, and one for another result need not be checked at all.
	_, result := splitStatement(d)
	otherResult := !m.Result.IsZero() && m.Result != result
	if otherResult || !isClaim(m, d) || !signedanswer.FitsJSON(m.N, m.TimeUS) {
		return false
	}

	tag, signed := signedBytes(receipt, d.Statement, m.Signature)
	signed = crypto.SignedBytes(d.Anchor.Cluster, tag, signed)
	return g.verifier.Strict(zip215.Signed{Key: d.Anchor.Keys[m.peer], Message: signed, Signature: m.Bytes[:]})
}

// isClaim reports whether m comes from a voter that had an answer to sign.
func isClaim(m peerSignature, d *Draft) bool {
	return slices.Contains(d.Anchor.Voters, m.peer) && !m.isBlank()
}

// addOwnSignature signs a draft, and reports whether the signature counts. It does not if this replica has no vote, or
// if its key is that of another epoch. Otherwise it is bound to be valid, so it is not verified.
func (g *signing) addOwnSignature(id uint64, d *Draft) (peerSignature, bool) {
	key := g.key.Load()
	m := peerSignature{peer: g.s.index, Signature: g.sign(key, id, d)}

	counts := isClaim(m, d) && bytes.Equal(key.Public(), d.Anchor.Keys[m.peer]) && signedanswer.FitsJSON(m.N, m.TimeUS)
	if counts {
		addSignature(d, m)
	}
	return m, counts
}

func addSignature(d *Draft, m peerSignature) {
	replica := uint32(m.peer)
	if d.Receipt != nil {
		d.Receipt.Signatures = append(d.Receipt.Signatures, &pbftv1.ReceiptSignature{Replica: replica, Signature: m.Bytes[:]})
		return
	}
	d.Answer.Signatures = append(d.Answer.Signatures,
		&pbftv1.AnswerSignature{Replica: replica, N: m.N, TimeUs: m.TimeUS, Signature: m.Bytes[:]})
}

// addClocks adds further signatures to a dated receipt that has enough to be valid, as far as they arrive in time. A
// faulty signer could otherwise answer first, and make the time useless with a clock that is far ahead.
func (p *poll) addClocks(ctx context.Context, r *round, d *Draft, signed quorum.Set, patience time.Duration) {
	if d.Answer.GetSubject() != pbftv1.Subject_SUBJECT_DATED_RECEIPT {
		return
	}

	late := time.After(patience + time.Second)
	for r.open != 0 && signed.Len() < signedanswer.Wanted(d.Anchor, d.Answer) {
		select {
		case m := <-p.arriving:
			p.hear(&m)
			if !signed.Has(m.peer) && p.confirms(r, m) {
				addSignature(d, m)
				signed = signed.With(m.peer)
			}
		case <-late:
			return
		case <-ctx.Done():
			return
		}
	}
}
