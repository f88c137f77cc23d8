package pbftclient

import (
	"crypto/ed25519"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// unconfirmedClient returns a client with a key, whose rounds never end. Only a signed nonce can confirm its members.
func (s *signingCluster) unconfirmedClient(t *testing.T) (*Client, *Session) {
	t.Helper()
	c, session := settled(t, 4)
	c.first = session
	c.o.Keys = make([]string, 4)
	c.o.Signer = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

	c.know(s.view.Known)
	for i, k := range c.conns {
		k.grpc = s.view.Conns[i]
	}
	return c, session
}

// Keys 0 and 1 may have been retired. Whoever holds them can add signatures that are invalid.
func TestAProofByFewerThanAQuorumNeedsAConfirmedEpoch(t *testing.T) {
	for _, c := range []struct {
		name                string
		signers, confirmers []int
		confirmedEpoch      uint64
		want                codes.Code
	}{
		{name: "a quorum has signed", signers: []int{0, 1, 2}},
		{name: "a quorum confirms", signers: []int{0, 1}, confirmers: []int{0, 1, 2}},
		{name: "only the signers confirm", signers: []int{0, 1}, confirmers: []int{0, 1}, want: codes.Unavailable},
		{name: "a signature is repeated", signers: []int{0, 1, 1}, want: codes.Unavailable},
		{
			name: "a quorum is in a later epoch", signers: []int{0, 1}, confirmers: []int{0, 1, 2}, confirmedEpoch: 1,
			want: codes.Unavailable,
		},
	} {
		testport.Bubble(t, func(t *testing.T) {
			s := newSigningCluster(t)
			s.prove = func(q *pbftv1.ProveRequest) *pbftv1.Answer {
				if q.GetSubject() == pbftv1.Subject_SUBJECT_OUTCOME {
					return s.answer(q, "x", c.signers...)
				}
				a := s.answer(q, "")
				a.Epoch = c.confirmedEpoch
				return s.signAnswer(a, c.confirmers...)
			}

			client, _ := s.unconfirmedClient(t)
			q := newQuestion(pbftv1.Subject_SUBJECT_OUTCOME, nil)
			_, _, err := client.confirmedProof(t.Context(), func(view *clusterview.View) (*pbftv1.ProveResponse, error) {
				return client.fetchProof(t.Context(), view, "me", q, nil)
			})
			if status.Code(err) != c.want {
				t.Errorf("%s: got %v, want the code %v", c.name, err, c.want)
			}
		})
	}
}

func TestReplicasWithoutAnAdmittedStreamAreNotAskedUntilAQuorumConfirmsThem(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		c, _ := newSigningCluster(t).unconfirmedClient(t)
		c.conns[0].up = false
		c.conns[1].up = false

		view, err := c.confirmedView(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if len(view.Barred) != 2 || view.Barred[0] == nil || view.Barred[1] == nil {
			t.Errorf("the barred replicas are %v, want 0 and 1", view.Barred)
		}
	})
}
