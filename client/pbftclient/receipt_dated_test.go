package pbftclient

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

const (
	// In these tests, request 7 of "me" has the result "x" and the time agreedUS. Replica i's clock shows clockUS + i.
	agreedUS = 1_000_000
	clockUS  = 2_000_000
	futureUS = 1 << 52
)

var datedQuestion = &pbftv1.ProveRequest{
	Subject: pbftv1.Subject_SUBJECT_DATED_RECEIPT, Op: []byte("me"), Number: 7, Nonce: make([]byte, 16),
}

// datedBy returns an answer to datedQuestion that one replica of an anchor has signed with the given clock.
func datedBy(anchor epochproof.Anchor, r *pbftv1.Receipt, replica int, clock int64) *pbftv1.Answer {
	c := anchor.Cluster
	a := &pbftv1.Answer{
		ClusterId: c[:], Voters: uint32(len(anchor.Voters)), VotersDigest: signedanswer.VotersDigest(anchor),
		Subject: datedQuestion.GetSubject(), Nonce: datedQuestion.GetNonce(), Op: datedQuestion.GetOp(),
		Result: signedanswer.DatedReceipt{Receipt: r, AgreedUS: agreedUS}.Encode(c),
	}

	signed := signedanswer.Dated(signedanswer.Statement(c, a), 5, clock)
	signature := crypto.DevelopmentSigner(c, replica).Sign(c, signedanswer.Tag, signed)
	a.Signatures = []*pbftv1.AnswerSignature{{Replica: uint32(replica), N: 5, TimeUs: clock, Signature: signature[:]}}
	return a
}

func datedResult(result string) *pbftv1.Receipt {
	return &pbftv1.Receipt{Client: "me", Number: 7, N: 5, Op: []byte("bid"), Result: []byte(result)}
}

func datedTombstone(digest crypto.Digest) *pbftv1.Receipt {
	r := datedResult("")
	r.Tombstone = &pbftv1.Tombstone{Digest: digest[:]}
	return r
}

// judgeDated returns the time and the request that a saved dated receipt proves.
func judgeDated(anchor epochproof.Anchor, a *pbftv1.Answer) (int64, *pbftv1.Receipt, error) {
	valid, err := signedanswer.VerifySaved(anchor, a)
	if err != nil {
		return 0, nil, err
	}
	dated, _ := signedanswer.ParseDatedReceipt(anchor.Cluster, a)
	return signedanswer.ExecutedByUS(anchor, a, valid), dated.Receipt, nil
}

// anchorOf returns an anchor with the given number of replicas, of which the first ones vote.
func anchorOf(replicas, voters int) (a epochproof.Anchor) {
	for i := range replicas {
		a.Keys = append(a.Keys, crypto.DevelopmentSigner(a.Cluster, i).Public())
		if i < voters {
			a.Voters = append(a.Voters, i)
		}
	}
	return a
}

// The holder of the file has all signatures, of which those of f voters and of any newcomer are dated far too early.
func TestNoChoiceOfSignaturesMakesADatedReceiptEarlier(t *testing.T) {
	for _, size := range []struct{ replicas, voters, f int }{{4, 4, 1}, {5, 4, 1}, {7, 7, 2}, {7, 6, 2}} {
		anchor := anchorOf(size.replicas, size.voters)
		var all []*pbftv1.AnswerSignature
		for i := range size.replicas {
			clock := clockUS + int64(i)
			if i < size.f || i >= size.voters {
				clock = 1
			}
			all = append(all, datedBy(anchor, datedResult("x"), i, clock).GetSignatures()...)
		}

		forSeeds(t, 60, func(random *rand.Rand) (bool, error) {
			a := datedBy(anchor, datedResult("x"), 0, 1)
			a.Voters = pick(random, a.GetVoters(), a.GetVoters(), a.GetVoters(), 1)
			for range random.IntN(2 * size.replicas) {
				a.Signatures = append(a.Signatures, pick(random, all...))
			}

			by, _, err := judgeDated(anchor, a)
			if err == nil && by < clockUS {
				return true, fmt.Errorf("%+v: it has accepted the time %d from %v", size, by, a)
			}
			return err == nil, nil
		})
	}
}

func TestADatedReceiptCannotBeAltered(t *testing.T) {
	anchor := anchorOf(4, 4)
	genuine := datedBy(anchor, datedResult("x"), 1, clockUS+1)
	genuine.Signatures = append(genuine.Signatures, datedBy(anchor, datedResult("x"), 2, clockUS+2).GetSignatures()...)
	if by, r, err := judgeDated(anchor, genuine); err != nil || by != clockUS+2 || string(r.GetResult()) != "x" {
		t.Fatalf("the genuine receipt proves %d and %v: %v", by, r, err)
	}

	changes := map[string]func(*pbftv1.Answer){
		"an earlier clock":   func(a *pbftv1.Answer) { a.Signatures[1].TimeUs-- },
		"only f signatures":  func(a *pbftv1.Answer) { a.Signatures = a.GetSignatures()[:1] },
		"a longer result":    func(a *pbftv1.Answer) { a.Result = append(a.Result, 'y') },
		"a shortened digest": func(a *pbftv1.Answer) { a.Result = a.GetResult()[:len(a.GetResult())-2] },
		"another client":     func(a *pbftv1.Answer) { a.Op = []byte("you") },
		"another subject":    func(a *pbftv1.Answer) { a.Subject = pbftv1.Subject_SUBJECT_OUTCOME },
	}
	for i := range genuine.GetResult() { // This covers the client, the agreed time, the operation and the result.
		changes[fmt.Sprint("another byte ", i)] = func(a *pbftv1.Answer) { a.Result[i] ^= 1 }
	}
	for name, change := range changes { //maporder: the cases are independent
		a := proto.CloneOf(genuine)
		change(a)
		if _, err := signedanswer.VerifySaved(anchor, a); err == nil {
			t.Errorf("the client was deceived by %s", name)
		}
	}

	genuine.Result = genuine.GetResult()[:len(genuine.GetResult())-1]
	if _, r, err := judgeDated(anchor, genuine); err != nil || r.GetTombstone() == nil {
		t.Errorf("the client was deceived by a withheld result, for which it has %v instead of a tombstone: %v", r, err)
	}
}

// falseDates returns what the liar can answer to datedQuestion.
func falseDates(anchor epochproof.Anchor) []*pbftv1.Answer {
	longer := datedBy(anchor, datedResult("x"), liar, clockUS)
	longer.Result = append(longer.Result, "lie"...)

	// The correct replicas have signed this for another request of the client, under the same nonce.
	other := datedResult("x")
	other.Number = 8
	replayed := datedBy(anchor, other, liar, 1)
	for i := 1; i < 4; i++ {
		replayed.Signatures = append(replayed.Signatures, datedBy(anchor, other, i, 1).GetSignatures()...)
	}

	return []*pbftv1.Answer{
		nil, longer, replayed, datedBy(anchor, datedResult("lie"), liar, clockUS),
		datedBy(anchor, datedResult("x"), liar, 1), datedBy(anchor, datedResult("x"), liar, futureUS),
		datedBy(anchor, datedResult("x"), 1, clockUS+1), // It has obtained the signature of replica 1.
		datedBy(anchor, datedTombstone(anchor.Cluster.ValueDigest([]byte("x"))), liar, clockUS),
		datedBy(anchor, datedTombstone(crypto.Digest{}), liar, clockUS),
	}
}

// One correct replica may be slow, and another may be too old.
func TestNoOrderOfSignaturesLetsALiarSpoilADatedReceipt(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		anchor := s.view.Known.Anchor()
		lies := falseDates(anchor)
		for i := 1; i < 4; i++ {
			s.responses[i] = &pbftv1.ProveResponse{Answer: datedBy(anchor, datedResult("x"), i, clockUS+int64(i))}
		}

		forSeeds(t, 200, func(random *rand.Rand) (bool, error) {
			s.shuffle(random)
			s.delays[2] += pick(random, 0, 3*time.Second)
			s.responses[liar] = &pbftv1.ProveResponse{Answer: pick(random, lies...)}
			s.errs[liar] = pick(random, nil, nil, nil, status.Error(codes.PermissionDenied, "a lie"))
			s.errs[3] = pick(random, nil, membership.ErrTooOld)

			proof, err := collectDated(t.Context(), s.view, datedQuestion)
			if err != nil {
				return true, err
			}
			by, r, err := judgeDated(anchor, proof.GetAnswer())
			if err != nil || by < clockUS || by > clockUS+3 || string(r.GetResult()) != "x" || r.GetNumber() != 7 {
				return true, fmt.Errorf("it has the time %d and the request %v: %w", by, r, cmp.Or(err, errWrongProof))
			}
			return true, nil
		})
	})
}

func TestASignatureThatALiarRepeatsMakesNoDatedReceipt(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		one := &pbftv1.ProveResponse{Answer: datedBy(s.view.Known.Anchor(), datedResult("x"), 1, clockUS)}
		behind := status.Error(codes.NotFound, "not yet")
		s.responses = [4]proto.Message{one, one}
		s.errs = [4]error{2: behind, 3: behind}

		if proof, err := collectDated(t.Context(), s.view, datedQuestion); err == nil {
			t.Errorf("the client was deceived into accepting %v", proof)
		}
	})
}

func TestAnAnswerForAnotherNumberIsNoDatedReceipt(t *testing.T) {
	other := datedResult("x")
	other.Number = 8
	if signedanswer.Matches(&pbftv1.ProveResponse{Answer: datedBy(anchorOf(4, 4), other, 1, clockUS)}, datedQuestion, "") {
		t.Error("the client was deceived by the receipt of request 8")
	}
}

func TestADatedReceiptHasTheResultUnlessThatSpoilsItsTime(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		anchor := s.view.Known.Anchor()
		for clock, want := range map[int64]string{clockUS + 9: "x", futureUS: ""} { //maporder: the cases are independent
			s.responses = [4]proto.Message{
				&pbftv1.ProveResponse{Answer: datedBy(anchor, datedResult("x"), 0, clock)},
				&pbftv1.ProveResponse{Answer: datedBy(anchor, datedResult("x"), 1, clockUS)},
				&pbftv1.ProveResponse{Answer: datedBy(anchor, datedTombstone(crypto.Digest{}), 2, clockUS)},
				&pbftv1.ProveResponse{Answer: datedBy(anchor, datedTombstone(crypto.Digest{}), 3, clockUS)},
			}

			proof, failure := collectDated(t.Context(), s.view, datedQuestion)
			_, r, err := judgeDated(anchor, proof.GetAnswer())
			if err := errors.Join(failure, err); err != nil || string(r.GetResult()) != want {
				t.Errorf("with the clock %d, got %v, %v, want the result %q", clock, r, err, want)
			}
		}
	})
}

func TestALiarCannotBlameAnEarlierReleaseForAnotherMistake(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		copy(s.errs[:], slices.Repeat([]error{status.Error(codes.InvalidArgument, "nonce")}, 4))
		s.errs[liar] = membership.ErrTooOld

		if _, err := collectDated(t.Context(), s.view, datedQuestion); status.Code(err) != codes.InvalidArgument {
			t.Errorf("got %v, want the refusal of the correct replicas", err)
		}
	})
}

func TestReplicasOfAnEarlierReleaseRefuseADatedReceiptAtOnce(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		copy(s.errs[:], slices.Repeat([]error{membership.ErrTooOld}, 4))
		s.delays[0] = time.Hour

		began := time.Now()
		_, err := collectDated(t.Context(), s.view, datedQuestion)
		explained := status.Code(err) == codes.Unimplemented && strings.Contains(err.Error(), "upgraded to release 0.11")
		if !explained || time.Since(began) > 0 {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

func TestAnUpgradedReplicaThatIsDownMakesNoRefusalFinal(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		s.responses[0] = &pbftv1.ProveResponse{Answer: datedBy(s.view.Known.Anchor(), datedResult("x"), 0, clockUS)}
		s.errs = [4]error{nil, status.Error(codes.Unavailable, "down"), membership.ErrTooOld, membership.ErrTooOld}

		if _, err := collectDated(t.Context(), s.view, datedQuestion); status.Code(err) != codes.Unavailable {
			t.Errorf("got %v, want UNAVAILABLE", err)
		}
	})
}
