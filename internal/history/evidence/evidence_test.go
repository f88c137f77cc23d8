package evidence

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

var id = crypto.ClusterID{1}

type statements = []*pbftv1.SignedStatement

func read(epoch uint64, value byte) *pbftv1.Answer {
	return &pbftv1.Answer{
		Epoch: epoch, Subject: pbftv1.Subject_SUBJECT_READ, Nonce: make([]byte, signedanswer.NonceSize),
		Result:       []byte{value},
		VotersDigest: make([]byte, len(crypto.Digest{})),
	}
}

// say returns the replicas' signed statements that the answer for number n is value.
func say(subject string, epoch, n uint64, value byte, replicas ...int) (all statements) {
	for _, i := range replicas {
		from, d := message.ReplicaID(i), crypto.Digest{value}
		signed := map[string][]byte{
			Checkpoint: (&message.Checkpoint{Epoch: epoch, Replica: from, N: n, Digest: d}).AppendSigned(nil),
			ViewChange: (&message.ViewChange{Epoch: epoch, Replica: from, NewView: n, H: uint64(value)}).AppendSigned(nil),
			NewView:    (&message.NewView{Epoch: epoch, Replica: from, View: n, DecisionDigest: d}).AppendSigned(nil),
			Receipt:    (&request.Receipt{Epoch: epoch, Client: "c", N: n, Result: d}).Append(nil, id),
			Read:       signedanswer.Dated(signedanswer.Statement(id, read(epoch, value)), n, 0),
		}[subject]
		signature := crypto.DevelopmentSigner(id, i).Sign(id, subjects[subject].tag, signed)
		all = append(all, &pbftv1.SignedStatement{Replica: uint32(i), Signed: signed, Signature: signature[:]})
	}
	return all
}

func TestOnlyAContradictionIsEvidence(t *testing.T) {
	c, err := membership.FromReplicas(id, slices.Repeat([]membership.Replica{{Addr: "a:1"}}, 4))
	if err != nil {
		t.Fatal(err)
	}
	for s := range subjects {
		forged := say(s, 0, 8, 2, 3)
		forged[0].Signature[0] ^= 1
		for _, test := range []struct {
			name    string
			against statements
			valid   bool
		}{
			{"a second statement", say(s, 0, 8, 2, 3), true},
			{"a quorum", say(s, 0, 8, 2, 0, 1, 2), s != ViewChange && s != NewView},
			{"a zero digest", say(s, 0, 8, 0, 3), s != Receipt},
			{"nothing", nil, false},
			{"a forgery", forged, false},
			{"the same statement", say(s, 0, 8, 1, 3), false},
			{"a quorum that agrees", say(s, 0, 8, 1, 0, 1, 2), false},
			{"another number", say(s, 0, 9, 2, 3), false},
			{"another epoch", say(s, 1, 8, 2, 3), false},
			{"half of the cluster", say(s, 0, 8, 2, 0, 1), false},
			{"a repeated signer", say(s, 0, 8, 2, 0, 1, 1), false},
			{"a stranger", say(s, 0, 8, 2, 0, 1, 4), false},
			{"a divided quorum", append(say(s, 0, 8, 2, 0, 1), say(s, 0, 8, 3, 2)...), false},
		} {
			x := &pbftv1.Exhibit{Subject: s, Accused: say(s, 0, 8, 1, 3)[0], Against: test.against}
			if text, err := Prove(c.Anchor(), x); (err == nil) != test.valid {
				t.Errorf("%s against a %s: got %q and %v, want valid = %t", test.name, s, text, err, test.valid)
			}
			if _, err := Verify(c, x); err == nil {
				t.Errorf("%s against a %s is valid under keys that anybody can derive", test.name, s)
			}
		}
	}
}

func TestABookIsBounded(t *testing.T) {
	var b Book
	keep := func(key, size int) bool {
		return b.Keep(&pbftv1.Exhibit{Key: fmt.Sprint(key), Accused: &pbftv1.SignedStatement{Signed: make([]byte, size)}})
	}
	if !keep(-1, maxBytes-100) || keep(-1, SmallExhibit) || keep(-2, SmallExhibit) {
		t.Error("want the book to take a large exhibit, but neither a duplicate nor a second large one")
	}
	if !keep(-3, 200) || !keep(-1, 1) || keep(-1, 1) {
		t.Error("want room for a small exhibit, and the large one to be replaced once by a small one")
	}
	for i := range MaxExhibits + 1 {
		if !keep(i, 200) || len(b.Exhibits()) > MaxExhibits {
			t.Fatalf("small exhibit %d was refused, or the book has too many: %d", i, len(b.Exhibits()))
		}
	}
}

func TestOnlyAnswersToTheSameReadContradictEachOther(t *testing.T) {
	c, err := membership.FromReplicas(id, slices.Repeat([]membership.Replica{{Addr: "a:1"}}, 4))
	if err != nil {
		t.Fatal(err)
	}
	sign := func(a *pbftv1.Answer) *pbftv1.SignedStatement {
		signed := signedanswer.Dated(signedanswer.Statement(id, a), 8, 0)
		signature := crypto.DevelopmentSigner(id, 0).Sign(id, signedanswer.Tag, signed)
		return &pbftv1.SignedStatement{Signed: signed, Signature: signature[:]}
	}
	const page = pbftv1.Subject_SUBJECT_LOG
	for name, edit := range map[string]func(a, b *pbftv1.Answer){
		"the same read":     func(_, _ *pbftv1.Answer) {},
		"another caller":    func(a, _ *pbftv1.Answer) { a.Caller = "alice" },
		"another operation": func(a, _ *pbftv1.Answer) { a.Op = []byte("x") },
		"another nonce":     func(a, _ *pbftv1.Answer) { a.Nonce[15]++ },
		"two pages":         func(a, b *pbftv1.Answer) { a.Subject, b.Subject = page, page },
	} {
		a, b := read(0, 1), read(0, 2)
		edit(a, b)
		text, err := Prove(c.Anchor(), &pbftv1.Exhibit{Subject: Read, Accused: sign(a), Against: statements{sign(b)}})
		if (err == nil) != (name == "the same read") {
			t.Errorf("%s: got %q and %v", name, text, err)
		}
	}
}

func TestTheStatusDisclosesOnlyExhibitsAboutViews(t *testing.T) {
	for s := range subjects {
		var b Book
		b.Keep(&pbftv1.Exhibit{Subject: s, Accused: say(s, 0, 8, 1, 3)[0], Against: say(s, 0, 8, 2, 3)})
		p := &pbftv1.PeerInfo{Index: 3}
		b.Describe(p)
		x := p.GetExhibit()
		if shown := x.GetAccused() != nil || x.GetAgainst() != nil; x.GetSubject() != s || shown != (KindOf(x) == Views) {
			t.Errorf("for a %s, the status shows %v", s, x)
		}
	}
}
