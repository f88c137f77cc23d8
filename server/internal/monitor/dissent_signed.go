package monitor

import (
	"bytes"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// keptViews is the number of view changes, and of new views, that are remembered for each signer. They can be large.
const keptViews = 2

// state is what a checkpoint vote says.
type state struct {
	digest   crypto.Digest
	boundary uint64
}

// A place holds one signed message.
type place struct {
	subject string
	replica int
	slot    uint64
}

// signed is a message whose signature the transport has verified.
type signed struct {
	m         interface{ AppendSigned(b []byte) []byte }
	replica   int
	number    uint64 // number is the view or the batch that the message is about.
	signature *[crypto.SignatureSize]byte
}

func (s signed) statement() *pbftv1.SignedStatement {
	return &pbftv1.SignedStatement{
		Replica: uint32(s.replica), Signed: s.m.AppendSigned(nil), Signature: slices.Clone(s.signature[:]),
	}
}

// compareSigned remembers a message. If its signer has already signed another version, it reports both and returns
// false.
func (w *DissentDetector) compareSigned(subject string, s signed, slot uint64) bool {
	at := place{subject: subject, replica: s.replica, slot: slot}
	switch old, ok := w.signed[at]; {
	case !ok || old.number != s.number:
		w.signed[at] = s
	case *old.signature != *s.signature && !bytes.Equal(old.m.AppendSigned(nil), s.m.AppendSigned(nil)):
		w.exhibit(subject, s, old)
		return false
	}
	return true
}

// checkpoint reports the votes that a quorum contradicts.
func (w *DissentDetector) checkpoint(m *message.Checkpoint) {
	const prime = 251 // Checkpoints are evenly spaced, so a power of two would leave most slots unused.
	s := signed{m: m, replica: int(m.Replica), number: m.N, signature: &m.Signature}
	slot := m.N % prime
	if m.Epoch != w.epoch || !w.compareSigned(evidence.Checkpoint, s, slot) {
		return
	}
	for wrong := range w.checkpoints.vote(s.replica, slot, m.N, state{
		digest:   m.Digest,
		boundary: m.Boundary,
	}, w.voters.Decide).All() {
		var all quorum.Tally[state]
		for i := range w.voters.All() {
			if e := w.checkpoints.find(i, slot, m.N); e != nil {
				all.Add(i, e.answer)
			}
		}
		var quorum []signed
		agreed, _ := all.Agreed(w.voters)
		for i := range all.Saying(agreed).All() {
			quorum = append(quorum, w.signed[place{subject: evidence.Checkpoint, replica: i, slot: slot}])
		}
		if len(quorum) >= w.voters.Quorum() { // Otherwise later votes have displaced some.
			w.exhibit(evidence.Checkpoint, w.signed[place{
				subject: evidence.Checkpoint,
				replica: wrong,
				slot:    slot,
			}], quorum...)
		}
	}
}

func (w *DissentDetector) exhibit(subject string, accused signed, against ...signed) {
	x := &pbftv1.Exhibit{Subject: subject, Epoch: w.epoch, Accused: accused.statement()}
	for _, s := range against {
		x.Against = append(x.Against, s.statement())
	}
	if accused.replica != w.self {
		w.report(accused.replica, evidence.KindOf(x), x)
	}
}
