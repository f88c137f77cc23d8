package signedanswer

import (
	"errors"
	"reflect"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/history/feed"
)

func fourVoters() (a epochproof.Anchor) {
	for i := range 4 {
		a.Keys = append(a.Keys, crypto.DevelopmentSigner(a.Cluster, i).Public())
		a.Voters = append(a.Voters, i)
	}
	return a
}

// signedRead returns the answer to a read, which three voters have signed as of batch n.
func signedRead(trusted epochproof.Anchor, n uint64) *pbftv1.Answer {
	c := trusted.Cluster
	a := &pbftv1.Answer{
		ClusterId: c[:], Voters: 4, VotersDigest: VotersDigest(trusted),
		Subject: pbftv1.Subject_SUBJECT_READ, Nonce: make([]byte, NonceSize),
	}

	for i := range 3 {
		signature := crypto.DevelopmentSigner(c, i).Sign(c, Tag, Dated(Statement(c, a), n, 0))
		a.Signatures = append(a.Signatures, &pbftv1.AnswerSignature{Replica: uint32(i), N: n, Signature: signature[:]})
	}
	return a
}

func TestFPlusOneSignaturesProveAPageOnlyIfItStaysTrue(t *testing.T) {
	at := feed.Cursor{Position: feed.First}
	entries := EncodeStamped(feed.Page{From: feed.First, Next: feed.Position{Batch: 2}})
	gap := EncodeStamped(feed.Page{From: feed.First, Next: feed.Position{Batch: 2}, Gap: true})
	results := [4][]byte{entries, gap, EncodeNow(at), EncodeStanding(at, feed.Foreign)}

	for subject, want := range map[pbftv1.Subject][4]int{ //maporder: the cases are independent
		pbftv1.Subject_SUBJECT_LOG:      {2, 3, 3, 3},
		pbftv1.Subject_SUBJECT_EVENTS:   {2, 3, 3, 3},
		pbftv1.Subject_SUBJECT_CHANGES:  {2, 2, 3, 3},
		pbftv1.Subject_SUBJECT_STATE:    {2, 3, 3, 3},
		pbftv1.Subject_SUBJECT_POSITION: {2, 3, 3, 3},
		pbftv1.Subject_SUBJECT_KEY:      {3, 3, 3, 3},
	} {
		var got [4]int
		for i, result := range results {
			got[i] = Needed(fourVoters(), &pbftv1.Answer{Subject: subject, Result: result})
		}
		if got != want {
			t.Errorf("%v: entries, a gap, nothing new and another history need %v signatures, want %v", subject, got, want)
		}
	}
}

// The signed bytes have only the lowest byte of the subject, and no lengths for the fields beside it.
func TestNoOtherAnswerCanBorrowTheSameSignedBytes(t *testing.T) {
	trusted := fourVoters()
	if _, err := Verify(trusted, signedRead(trusted, 5)); err != nil {
		t.Fatal(err)
	}

	for name, change := range map[string]func(*pbftv1.Answer){ //maporder: the cases are independent
		"a higher subject":   func(a *pbftv1.Answer) { a.Subject += 256 },
		"a negative subject": func(a *pbftv1.Answer) { a.Subject -= 256 },
		"another cluster":    func(a *pbftv1.Answer) { a.ClusterId = []byte("other") },
	} {
		a := signedRead(trusted, 5)
		change(a)
		if _, err := Verify(trusted, a); err == nil {
			t.Errorf("the answer is valid with %s", name)
		}
	}
}

func TestASignatureThatABrowserWouldMisreadDoesNotCount(t *testing.T) {
	trusted := fourVoters()
	if valid, err := ValidSignatures(trusted, signedRead(trusted, 1<<53)); len(valid) > 0 || err != nil {
		t.Errorf("%d signatures count (error: %v), want none", len(valid), err)
	}
}

func TestAPageSaysWhatItLacks(t *testing.T) {
	from := feed.Cursor{Position: feed.First}
	next := feed.Position{Batch: 2}
	for _, want := range []feed.Page{
		{From: feed.First, Next: next, Gap: true, Entries: []feed.Entry{}},
		{From: feed.First, Next: next, Entries: []feed.Entry{{Position: feed.First, NoResult: true}}},
		{From: feed.First, Next: next, Entries: []feed.Entry{{Position: feed.First, Size: 9, Digest: crypto.Digest{1}}}},
	} {
		got, err := DecodePage(EncodeStamped(want), from)
		for i := range got.Entries {
			got.Entries[i].Op = nil // These are empty, but not nil.
			got.Entries[i].Value = nil
		}
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v (error: %v), want %+v", got, err, want)
		}
	}

	if _, err := DecodePage(EncodeStanding(from, feed.Foreign), from); !errors.Is(err, feed.ErrOtherHistory) {
		t.Errorf("got %v, want ErrOtherHistory", err)
	}
}

func TestAClosedNumberIsNoExecution(t *testing.T) {
	if session, executed := ParseOutcome(ExecutedUnder(42)); session != 42 || !executed {
		t.Errorf("an execution under session 42 reads as %d, %t", session, executed)
	}
	if _, executed := ParseOutcome(ClosedUnused()); executed {
		t.Error("a number that was closed unused reads as executed")
	}
}

func TestATombstoneIsNoEmptyResult(t *testing.T) {
	digest := crypto.Digest{1}
	r := ResultIn(&pbftv1.Receipt{Tombstone: &pbftv1.Tombstone{Digest: digest[:], Size: 9}})
	if !r.Tombstone || r.Digest != digest || r.Size != 9 {
		t.Errorf("the result is %+v, want a tombstone of 9 bytes", r)
	}
}
