package gateway

import (
	"context"
	"crypto/rand"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// A gap in the writes of a key needs a quorum, although each replica trims its history at other batches. This file lets
// them agree on one (docs/internals/mirror.md).

const (
	// confirmationWait is how long a replica waits for a peer to confirm a batch, before it gives that batch up.
	confirmationWait = 3 * time.Second
	// maxConcessions is how many times per second a peer can make a replica consider that.
	maxConcessions = 10
)

// pinGap has the next attempt at a question name the end of a draft's gap, if it has one, so that signers who lack more
// of the history can agree.
func pinGap(q *message.FetchSignature, d *Draft) {
	if end, isGap := signedanswer.WritesGap(d.Answer); isGap {
		q.Batch = end.Batch
	}
}

// concedeGap turns a draft into the gap that a peer's question names, if this replica has those batches, but nobody
// confirms them. While one replica is silent, they could otherwise be proved neither as entries nor as a gap.
func (g *signing) concedeGap(peer int, q *message.FetchSignature, d *Draft) {
	if pbftv1.Subject(q.Subject) != pbftv1.Subject_SUBJECT_WRITES || q.Batch == 0 || d.Err != nil {
		return
	}

	query, _ := signedanswer.ParseWritesQuery(q.Op) // The draft has checked it.
	own, err := signedanswer.DecodePage(d.Answer.GetResult(), query.From)
	inRange := query.From.Batch < q.Batch && q.Batch-1 <= query.Last
	if err != nil || own.Gap || !inRange || !g.concessions[peer].Allow() {
		return
	}

	// The oldest batches go first, so the gap's last one is the likeliest to be confirmed.
	if g.isUnconfirmed(q.Batch - 1) {
		gap := feed.Page{From: own.From, Next: feed.Position{Batch: q.Batch}, Gap: true}
		d.Answer.Result = signedanswer.EncodeStamped(gap)
		d.Statement = signedanswer.Statement(g.s.cluster, d.Answer)
	}
}

// isUnconfirmed reports whether too few voters confirm this replica's copy of batch n, and f+1 say that they lack it.
// The replica asks them itself, because a faulty peer would leave out those that have it.
func (g *signing) isUnconfirmed(n uint64) bool {
	at := feed.Position{Batch: n}
	q := message.FetchSignature{
		Subject: int32(pbftv1.Subject_SUBJECT_WRITES),
		Op:      signedanswer.WritesQuery{From: feed.Cursor{Position: at}, Last: n}.Op(),
	}
	rand.Read(q.Nonce[:])

	p := g.newPoll(false)
	defer p.finish()
	draft, err := p.gather(context.Background(), q, confirmationWait)
	if err == nil || draft == nil {
		return false
	}

	gap := g.s.cluster.ValueDigest(signedanswer.EncodeStamped(feed.GapAt(at)))
	var lacking quorum.Set
	for _, m := range p.heard {
		if isClaim(m, draft) && m.Result == gap {
			lacking = lacking.With(m.peer)
		}
	}
	return lacking.Len() >= protocol.WeakQuorum(len(draft.Anchor.Voters))
}
