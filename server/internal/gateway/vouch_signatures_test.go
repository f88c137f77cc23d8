package gateway

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A drafter is a replica that does nothing but draft.
type drafter struct {
	bareMember
	draft func(asker int, done func(*Draft))
}

func (d drafter) Draft(asker int, _ *message.FetchSignature, done func(*Draft)) { d.draft(asker, done) }

func TestOnlyOneUsableSignatureOfEachPeerIsGathered(t *testing.T) {
	for name, spoil := range map[string]func(*message.Signature){
		"another question":   func(m *message.Signature) { m.ID++ },
		"too large for JSON": func(m *message.Signature) { m.N = 1 << 53 },
		"a negative time":    func(m *message.Signature) { m.TimeUS = -1 },
	} {
		s := &Server{port: idlePort(t, unconfigured{})}
		d := &Draft{Answer: &pbftv1.Answer{}, Anchor: epochproof.Anchor{Voters: []int{0, 1, 2, 3}}}
		d.Statement = make([]byte, len(crypto.Digest{}))
		for i := range 4 {
			d.Anchor.Keys = append(d.Anchor.Keys, crypto.DevelopmentSigner(s.cluster, i).Public())
		}
		s.members.Store(&d.Anchor.Voters)
		g := newSigning(s)
		g.key.Store(new(crypto.DevelopmentSigner(s.cluster, 0)))
		g.s.backend = drafter{draft: func(_ int, done func(*Draft)) { done(d) }}
		s.o.Send = func(to int, q message.Message) bool {
			m := &message.Signature{ID: q.(*message.FetchSignature).ID}
			if to == 1 {
				spoil(m)
			}
			tag, signed := signedBytes(d.Receipt != nil, d.Statement, m)
			m.Bytes = crypto.DevelopmentSigner(s.cluster, to).Sign(s.cluster, tag, signed)
			for range 10 {
				g.take(to, m)
			}
			return true
		}
		_, err := g.gather(t.Context(), message.FetchSignature{}, api.MaxWait)
		if got := d.Answer.GetSignatures(); err != nil || got[1].GetReplica() != 2 || got[2].GetReplica() != 3 {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
}

func TestEachPeerHasItsOwnBudgetOfSignatures(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		var drafts [3]int
		g := newSigning(&Server{port: idlePort(t, unconfigured{})})
		g.s.backend = drafter{draft: func(asker int, _ func(*Draft)) { drafts[asker]++ }}
		for range 3 * maxProofs {
			g.serve(1, &message.FetchSignature{})
		}
		g.serve(2, &message.FetchSignature{})
		if want := [3]int{0, 2 * maxProofs, 1}; drafts != want {
			t.Errorf("the peers got %v drafts, want %v", drafts, want)
		}
	})
}
