package pbftclient

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A signingCluster has four replicas that answer unary calls without a network, on the fake clock.
type signingCluster struct {
	view *clusterview.View

	// These fields say what each replica responds, and how long it takes. They may change between the client's calls.
	responses [4]proto.Message
	errs      [4]error
	delays    [4]time.Duration

	// prove, if it is set, answers questions in place of responses.
	prove func(*pbftv1.ProveRequest) *pbftv1.Answer
}

func newSigningCluster(t *testing.T) *signingCluster {
	t.Helper()
	known, err := membership.FromReplicas(crypto.ClusterID{}, []membership.Replica{
		{Addr: "127.0.0.1:1"}, {Addr: "127.0.0.1:2"}, {Addr: "127.0.0.1:3"}, {Addr: "127.0.0.1:4"},
	})
	if err != nil {
		t.Fatal(err)
	}

	s := &signingCluster{view: &clusterview.View{Known: known}}
	for i := range known.Replicas() {
		respond := func(
			ctx context.Context, _ string, in, reply any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption,
		) error {
			select {
			case <-time.After(s.delays[i]):
			case <-ctx.Done():
				return status.FromContextError(ctx.Err()).Err()
			}
			if s.errs[i] != nil {
				return s.errs[i]
			}

			response := s.responses[i]
			if q, ok := in.(*pbftv1.ProveRequest); ok && s.prove != nil {
				response = &pbftv1.ProveResponse{Answer: s.prove(q)}
			}
			proto.Merge(reply.(proto.Message), response)
			return nil
		}

		link, err := membership.Dialer{Options: []grpc.DialOption{grpc.WithUnaryInterceptor(respond)}}.Dial(known.Endpoint(i))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = link.Close() })
		s.view.Conns = append(s.view.Conns, link)
	}
	return s
}

// shuffle makes the replicas respond in a random order, and clears their errors.
func (s *signingCluster) shuffle(random *rand.Rand) {
	s.errs = [4]error{}
	for i, place := range random.Perm(len(s.delays)) {
		s.delays[i] = time.Duration(1+place) * time.Millisecond
	}
}

// answer returns an answer to q that the given replicas have signed.
func (s *signingCluster) answer(q *pbftv1.ProveRequest, result string, signers ...int) *pbftv1.Answer {
	anchor := s.view.Known.Anchor()
	a := &pbftv1.Answer{
		ClusterId: anchor.Cluster[:], Voters: 4, VotersDigest: signedanswer.VotersDigest(anchor),
		Subject: q.GetSubject(), Nonce: q.GetNonce(), Op: q.GetOp(), Result: []byte(result),
	}
	return s.signAnswer(a, signers...)
}

// signAnswer adds the signatures of the given replicas to an answer, and returns it.
func (s *signingCluster) signAnswer(a *pbftv1.Answer, signers ...int) *pbftv1.Answer {
	anchor := s.view.Known.Anchor()
	signed := signedanswer.Dated(signedanswer.Statement(anchor.Cluster, a), 0, 0)
	for _, i := range signers {
		signature := crypto.DevelopmentSigner(anchor.Cluster, i).Sign(anchor.Cluster, signedanswer.Tag, signed)
		a.Signatures = append(a.Signatures, &pbftv1.AnswerSignature{Replica: uint32(i), Signature: signature[:]})
	}
	return a
}

// receipt returns a receipt of the client "me" that the given replicas have signed.
func (s *signingCluster) receipt(number uint64, result string, signers ...int) *pbftv1.Receipt {
	cluster := s.view.Known.Anchor().Cluster
	x := &pbftv1.Receipt{ClusterId: cluster[:], Client: "me", Number: number, N: 5, Result: []byte(result)}
	return s.signReceipt(x, signers...)
}

// signReceipt adds the signatures of the given replicas to a receipt, and returns it.
func (s *signingCluster) signReceipt(x *pbftv1.Receipt, signers ...int) *pbftv1.Receipt {
	cluster := s.view.Known.Anchor().Cluster
	r, _ := receiptOf(cluster, x) // It is well formed.
	for _, i := range signers {
		signature := r.Sign(crypto.DevelopmentSigner(cluster, i), cluster)
		x.Signatures = append(x.Signatures, &pbftv1.ReceiptSignature{Replica: uint32(i), Signature: signature[:]})
	}
	return x
}

// padding is more than the size of any genuine receipt in these tests.
const padding = 1 << 10

// falseReceipts returns what the liar can pass off as a receipt for request 7, whose result is "x". signers are those
// of a genuine one.
func (s *signingCluster) falseReceipts(signers ...int) []*pbftv1.Receipt {
	altered := s.receipt(7, "x", signers...)
	altered.Result = []byte("lie")

	digest := s.view.Known.Anchor().Cluster.ValueDigest([]byte("x"))
	stripped := s.receipt(7, "x", signers...)
	stripped.Result = nil
	stripped.Tombstone = &pbftv1.Tombstone{Digest: digest[:], Size: 1}
	besideTombstone := proto.CloneOf(stripped)
	besideTombstone.Result = []byte("lie")

	impersonating := s.receipt(7, "lie", liar, liar)
	impersonating.Signatures[1].Replica = 1

	padded := s.receipt(7, "x", signers...)
	padded.Signatures = append(padded.Signatures, &pbftv1.ReceiptSignature{Signature: make([]byte, padding)})

	otherClient := s.receipt(7, "another client's")
	otherClient.Client = "you"

	return []*pbftv1.Receipt{
		altered, stripped, besideTombstone, impersonating, padded, nil,
		s.signReceipt(otherClient, signers...), s.receipt(7, "unsigned"),
		s.receipt(7, "lie", liar), s.receipt(7, "lie", liar, liar), s.receipt(8, "another request's", signers...),
	}
}

// checkReceipt returns an error unless x proves that request 7 had the result "x".
func (s *signingCluster) checkReceipt(x *pbftv1.Receipt) error {
	_, err := verifySigners(s.view.Known.Anchor(), x)
	if err != nil || x.GetNumber() != 7 || string(x.GetResult()) != "x" || proto.Size(x) > padding {
		return fmt.Errorf("it has accepted the receipt %v: %w", x, cmp.Or(err, errWrongProof))
	}
	return nil
}

// askProof has the client fetch a proof. It asks the liar first, which then lies or refuses.
func (s *signingCluster) askProof(
	t *testing.T, random *rand.Rand, q *pbftv1.ProveRequest, truth, lie *pbftv1.ProveResponse,
) (*pbftv1.ProveResponse, error) {
	c := askingLiarFirst(t)
	s.shuffle(random)
	s.responses = [4]proto.Message{lie, truth, truth, truth}
	if random.IntN(4) == 0 {
		s.errs[liar] = status.Error(pick(random, codes.PermissionDenied, codes.InvalidArgument, codes.NotFound), "a lie")
	}
	return c.fetchProof(t.Context(), s.view, "me", q, nil)
}

// The liar has collected the correct replicas' signatures for other questions, and for the same one at an earlier time.
func TestNoOrderOfResponsesLetsALiarChooseAProof(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		q := newQuestion(pbftv1.Subject_SUBJECT_READ, []byte("get a"))
		earlier := newQuestion(q.GetSubject(), q.GetOp())
		otherOp := &pbftv1.ProveRequest{Subject: q.GetSubject(), Op: []byte("get b"), Nonce: q.GetNonce()}
		otherSubject := &pbftv1.ProveRequest{Subject: pbftv1.Subject_SUBJECT_KEY, Op: q.GetOp(), Nonce: q.GetNonce()}

		truth := &pbftv1.ProveResponse{Answer: s.answer(q, "x", 1, 2, 3)}
		altered := s.answer(q, "x", 1, 2, 3)
		altered.Result = []byte("lie")
		lies := []*pbftv1.Answer{
			altered, nil, s.answer(earlier, "stale", 0, 1, 2), s.answer(otherOp, "other", 0, 1, 2),
			s.answer(otherSubject, "other", 0, 1, 2), s.answer(q, "lie", liar, liar, liar),
			s.answer(q, "stale", liar, 1), // Replica 1 is behind.
		}
		genuine := s.receipt(7, "x", 1, 2)

		forSeeds(t, 100, func(random *rand.Rand) (bool, error) {
			lie := &pbftv1.ProveResponse{Answer: pick(random, lies...), Receipt: pick(random, nil, nil, genuine)}
			proof, err := s.askProof(t, random, q, truth, lie)
			if err != nil || !bytes.Equal(proof.GetAnswer().GetResult(), []byte("x")) {
				return true, fmt.Errorf("the proof is %v: %w", proof, cmp.Or(err, errWrongProof))
			}
			return true, nil
		})
	})
}

func TestNoOrderOfResponsesLetsALiarRelayAFalseReceipt(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		q := &pbftv1.ProveRequest{Subject: pbftv1.Subject_SUBJECT_RECEIPT, Op: []byte("me"), Number: 7}
		truth := &pbftv1.ProveResponse{Receipt: s.receipt(7, "x", 1, 2)}
		lies := s.falseReceipts(liar, 1)

		forSeeds(t, 100, func(random *rand.Rand) (bool, error) {
			proof, err := s.askProof(t, random, q, truth, &pbftv1.ProveResponse{Receipt: pick(random, lies...)})
			if err != nil {
				return true, err
			}
			return true, s.checkReceipt(proof.GetReceipt())
		})
	})
}

// The correct replicas may be behind, or have a shorter history, so that there is not always a receipt.
func TestNoOrderOfSignaturesLetsALiarChooseAReceipt(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		lies := s.falseReceipts(liar)
		for i := 1; i < 4; i++ {
			s.responses[i] = &pbftv1.GetReceiptResponse{Receipt: s.receipt(7, "x", i)}
		}
		tooOld := status.Error(codes.OutOfRange, "too old")
		behind := status.Error(codes.NotFound, "not yet")

		forSeeds(t, 200, func(random *rand.Rand) (bool, error) {
			_, session := settled(t, 4)
			s.shuffle(random)
			s.responses[liar] = &pbftv1.GetReceiptResponse{Receipt: pick(random, lies...)}
			s.errs = [4]error{pick(random, nil, nil, tooOld), pick(random, nil, tooOld), pick(random, nil, behind), nil}

			switch receipt, err := session.collectReceipt(t.Context(), s.view, 7); {
			case err == nil:
				return true, s.checkReceipt(receipt)
			case errors.Is(err, ErrExpired):
				return true, err
			}
			return false, nil
		})
	})
}

// The liar refuses just before the client would have asked another replica anyway.
func TestAReplicaThatHasNoProofLosesItsTurn(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		q := newQuestion(pbftv1.Subject_SUBJECT_READ, []byte("get a"))
		truth := &pbftv1.ProveResponse{Answer: s.answer(q, "x", 1, 2, 3)}
		s.responses = [4]proto.Message{nil, truth, truth, truth}
		s.errs[liar] = status.Error(codes.NotFound, "not yet")
		s.delays[liar] = minProofHedge - time.Millisecond

		c, _ := settled(t, 4)
		began := time.Now()
		for range 100 {
			if _, err := c.fetchProof(t.Context(), s.view, "me", q, nil); err != nil {
				t.Fatal(err)
			}
		}
		if lost := time.Since(began); lost > s.delays[liar] {
			t.Errorf("the liar has delayed 100 proofs by %v, want at most one delay of %v", lost, s.delays[liar])
		}
	})
}
