package pbftclient

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// receiptQuestion asks for the receipt of request 7 of "me".
func receiptQuestion() *pbftv1.ProveRequest {
	return &pbftv1.ProveRequest{Subject: pbftv1.Subject_SUBJECT_RECEIPT, Op: []byte("me"), Number: 7}
}

// askingLiarFirst returns a client that has the replicas' keys, and asks the liar before the others.
func askingLiarFirst(t *testing.T) *Client {
	t.Helper()
	c, _ := settled(t, 4)
	c.o.Keys = make([]string, 4)
	for i := 1; i < 4; i++ {
		c.avoid(i, time.Hour)
	}
	return c
}

// written returns the response to request 7, with a receipt that the given replicas have signed.
func (s *signingCluster) written(kind pbftv1.RequestKind, op, result string, signers ...int) *pbftv1.SubmitResponse {
	x := s.receipt(7, result)
	x.Kind = kind
	x.Op = []byte(op)
	return &pbftv1.SubmitResponse{Client: "me", Number: 7, Receipt: s.signReceipt(x, signers...)}
}

// relayWrite has a client relay request 7, whose operation is "pay".
func (s *signingCluster) relayWrite(t *testing.T) (*pbftv1.ProveResponse, error) {
	t.Helper()
	submit := &pbftv1.SubmitRequest{Client: "me", Number: 7, Op: []byte("pay")}
	return askingLiarFirst(t).fetchProof(t.Context(), s.view, "me", receiptQuestion(), submit)
}

func TestARelayedWriteNeedsTheReceiptOfItsOwnOperation(t *testing.T) {
	const operation = pbftv1.RequestKind_REQUEST_KIND_OPERATION

	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		truth := s.written(operation, "pay", "x", 1, 2)
		for name, lie := range map[string]*pbftv1.SubmitResponse{ //maporder: the cases are independent
			"another operation": s.written(operation, "refund", "lie", 1, 2),
			"another kind":      s.written(pbftv1.RequestKind_REQUEST_KIND_READ, "pay", "lie", 1, 2),
			"one signature":     s.written(operation, "pay", "lie", liar),
		} {
			s.responses = [4]proto.Message{lie, truth, truth, truth}
			if proof, err := s.relayWrite(t); string(proof.GetReceipt().GetResult()) != "x" {
				t.Errorf("%s: the client was deceived: the proof is %v (error: %v)", name, proof, err)
			}
		}
	})
}

func TestARelayedWriteKeepsOnlyAValidOutcome(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		outcome := func(number, epoch uint64, signers ...int) *pbftv1.Answer {
			a := s.answer(&pbftv1.ProveRequest{
				Subject: pbftv1.Subject_SUBJECT_OUTCOME, Nonce: make([]byte, signedanswer.NonceSize),
				Op: signedanswer.OutcomeQuery{Client: "me", Number: number}.Op(),
			}, string(signedanswer.ExecutedUnder(1)))
			a.Epoch = epoch
			return s.signAnswer(a, signers...)
		}

		for _, c := range []struct {
			name    string
			outcome *pbftv1.Answer
			isKept  bool
		}{
			{name: "a valid outcome", outcome: outcome(7, 0, 1, 2), isKept: true},
			{name: "one signature", outcome: outcome(7, 0, liar)},
			{name: "another number", outcome: outcome(8, 0, 1, 2)},
			{name: "another epoch than the receipt's", outcome: outcome(7, 1, 1, 2)},
		} {
			response := s.written(pbftv1.RequestKind_REQUEST_KIND_OPERATION, "pay", "x", 1, 2)
			response.Outcome = c.outcome
			s.responses[liar] = response

			if proof, err := s.relayWrite(t); err != nil || (proof.GetAnswer() != nil) != c.isKept {
				t.Errorf("%s: the outcome is %v (error: %v)", c.name, proof.GetAnswer(), err)
			}
		}
	})
}

func TestAMirrorWithKeysTakesNoReplicasWord(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		q := newQuestion(pbftv1.Subject_SUBJECT_STATE, nil)
		truth := &pbftv1.ProveResponse{Answer: s.answer(q, "x", 1, 2, 3)}
		s.responses = [4]proto.Message{&pbftv1.ProveResponse{Answer: s.answer(q, "lie", liar)}, truth, truth, truth}

		proof, err := askingLiarFirst(t).fetchProof(t.Context(), s.view, "me", q, nil)
		if string(proof.GetAnswer().GetResult()) != "x" {
			t.Errorf("the client was deceived: the proof is %v (error: %v)", proof, err)
		}
	})
}

func TestAProofMustBeCurrentAndHoldNothingUnsigned(t *testing.T) {
	s := newSigningCluster(t)
	trusted := s.view.Known.Anchor()
	check := func(x *pbftv1.Receipt, beside *pbftv1.Answer) error {
		return checkProof(trusted, "me", receiptQuestion(), &pbftv1.ProveResponse{Receipt: x, Answer: beside})
	}

	genuine := s.receipt(7, "x", 1, 2)
	if err := check(genuine, nil); err != nil {
		t.Fatal(err)
	}

	digest := trusted.Cluster.ValueDigest([]byte("x"))
	besideTombstone := proto.CloneOf(genuine)
	besideTombstone.Result = []byte("lie")
	besideTombstone.Tombstone = &pbftv1.Tombstone{Digest: digest[:]}
	shortDigest := s.receipt(7, "", 1, 2)
	shortDigest.Tombstone = &pbftv1.Tombstone{Digest: digest[:1]}
	wrappedKind := proto.CloneOf(genuine)
	wrappedKind.Kind -= 256

	for _, x := range []*pbftv1.Receipt{besideTombstone, shortDigest, wrappedKind} {
		if check(x, nil) == nil {
			t.Errorf("the client was deceived by the receipt %v", x)
		}
	}
	if check(genuine, &pbftv1.Answer{Result: []byte("lie")}) == nil {
		t.Error("the client has accepted an unsigned answer beside a receipt")
	}

	trusted.Epoch = 1
	if check(genuine, nil) == nil {
		t.Error("the client has accepted a receipt of an earlier epoch")
	}
}
