package gateway

import (
	"slices"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/replica/backend"
)

// stragglerWait is how long signatures are still compared once a proof no longer needs them. Together with maxProofs,
// it bounds the number of open questions that a silent peer can cause.
const stragglerWait = time.Second

// provable maps the subjects on which correct replicas cannot differ to the subjects of their exhibits.
var provable = map[pbftv1.Subject]string{
	pbftv1.Subject_SUBJECT_READ: evidence.Read, pbftv1.Subject_SUBJECT_RECEIPT: evidence.Receipt,
}

// keepFalse waits for the remaining signatures, and keeps an exhibit against each peer that has signed another result
// than a quorum. The caller of a proof never sees those signatures, so nobody else could expose such a peer.
func (g *signing) keepFalse(p *poll, subject string, draft *backend.Draft) {
	late := time.After(stragglerWait)
	for len(p.heard) < p.asked {
		select {
		case m := <-p.arriving:
			p.heard = append(p.heard, m)
		case <-late:
			p.asked = 0 // This ends the loop.
		case <-g.s.stopping:
			return
		}
	}

	question, result := splitStatement(draft)
	statement := func(m peerSignature) *pbftv1.SignedStatement {
		_, signed := signedBytes(subject == evidence.Receipt, slices.Concat(question, m.Result[:]), m.Signature)
		return &pbftv1.SignedStatement{Replica: uint32(m.peer), Signed: signed, Signature: m.Bytes[:]}
	}

	// A peer without a result has claimed nothing, and correct replicas may read different values in different batches.
	alike := slices.DeleteFunc(p.heard, func(m peerSignature) bool {
		return m.Result.IsZero() || (subject == evidence.Read && m.N != draft.N)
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
