package gateway

import (
	"slices"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/evidence"
)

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
