package gateway

import (
	"slices"
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// Peer 1 answers first, and may be faulty.
func TestADatedReceiptGetsTheClocksOfTheSlowerSigners(t *testing.T) {
	slow := labPeer{delay: 900 * time.Millisecond}
	for name, test := range map[string]struct { //maporder: the cases are independent
		peers []labPeer
		want  []uint32
	}{
		"a quick signer":   {peers: []labPeer{{}, slow, {delay: forever}}, want: []uint32{0, 1, 2}},
		"a quick liar":     {peers: []labPeer{{lies: true}, {delay: time.Millisecond}, slow}, want: []uint32{0, 2, 3}},
		"no third replica": {peers: []labPeer{{}, {dead: true}, {refuses: true}}, want: []uint32{0, 1}},
		"a silent peer":    {peers: []labPeer{{}, {dead: true}, {delay: forever}}, want: []uint32{0, 1}},
	} {
		testport.Bubble(t, func(t *testing.T) {
			l := newSignerLab(t, 0, 0, 0)
			copy(l.peers[1:], test.peers)
			l.forgetQuestions()

			q := message.FetchSignature{Subject: int32(pbftv1.Subject_SUBJECT_DATED_RECEIPT)}
			p := l.newPoll(false)
			d, err := p.gather(t.Context(), q, readTimeout)
			p.finish()

			var got []uint32
			for _, s := range d.Answer.GetSignatures() {
				got = append(got, s.GetReplica())
			}
			if accused := l.accused(); err != nil || !slices.Equal(got, test.want) || accused != 0 {
				t.Errorf("%s: %v have signed and %v are accused (%v), want the signers %v", name, got, accused, err, test.want)
			}
		})
	}
}
