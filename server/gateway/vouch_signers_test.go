package gateway

import (
	"slices"
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/replica/backend"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/message"
)

// A signerLab is replica 0 of four, whose peers sign whatever it drafts, unless they are told to misbehave.
type signerLab struct {
	*signing
	state byte // state is the first byte of the result.
	delay [4]time.Duration
	wrong [4]bool
	asked []int
}

func newSignerLab() *signerLab {
	s := &Server{backend: adapter{}}
	anchor := epochproof.Anchor{Voters: []int{0, 1, 2, 3}}
	for i := range 4 {
		anchor.Keys = append(anchor.Keys, crypto.DevelopmentSigner(s.cluster, i).Public())
	}
	s.members.Store(&anchor.Voters)
	statement := make([]byte, len(crypto.Digest{}))

	l := &signerLab{signing: newSigning(s)}
	l.key.Store(new(crypto.DevelopmentSigner(s.cluster, 0)))
	l.drafter = draftFunc(func(_ int, done func(*backend.Draft)) {
		answer := &pbftv1.Answer{Subject: pbftv1.Subject_SUBJECT_STATE, Result: []byte{l.state}}
		done(&backend.Draft{Answer: answer, Anchor: anchor, Statement: statement})
	})

	s.o.Send = func(to int, q message.Message) bool {
		m := &message.Signature{ID: q.(*message.FetchSignature).ID}
		tag, signed := signedBytes(false, statement, m)
		m.Bytes = crypto.DevelopmentSigner(s.cluster, to).Sign(s.cluster, tag, signed)
		if l.wrong[to] {
			m.N++
		}

		l.asked = append(l.asked, to)
		time.AfterFunc(l.delay[to], func() { l.take(to, m) })
		return true
	}
	return l
}

// wantPage has a page signed, and checks who was asked and how long it took.
func (l *signerLab) wantPage(t *testing.T, took time.Duration, asked ...int) {
	t.Helper()
	l.asked = nil
	began := time.Now()
	_, err := l.gather(t.Context(), message.FetchSignature{Subject: int32(pbftv1.Subject_SUBJECT_STATE)}, false, maxWait)
	if err != nil || !slices.Equal(l.asked, asked) || time.Since(began) != took {
		t.Errorf("the page took %v and the peers %v, want %v and %v: %v", time.Since(began), l.asked, took, asked, err)
	}
}

func TestOnlyAsManyReplicasWorkOnAPageAsMustSignIt(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := newSignerLab()
		l.wantPage(t, 0, 1)
		l.wantPage(t, 0, 1)

		l.state = 3 // It takes a quorum to say that a position is foreign.
		l.wantPage(t, 0, 1, 2, 3)
	})
}

func TestASignerThatIsLateOrWrongHoldsUpOnlyOnePage(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := newSignerLab()
		l.delay[1] = time.Hour
		l.wantPage(t, hedgeSlack, 1, 2, 3)
		l.wantPage(t, 0, 2)

		l.delay[2] = 2 * promptSlack
		l.wantPage(t, 2*promptSlack, 2)
		l.wantPage(t, 0, 3)

		l.delay[1] = 0
		l.wrong[3] = true
		l.wantPage(t, 0, 3, 1, 2)
		l.wantPage(t, 0, 1)
	})
}

func TestACrowdOfBusyMirrorsTakesTurnsAndDoesNotDelayAnotherCaller(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		rate := newPromptRate()
		began := time.Now()
		done := make(chan bool)
		for range 3 * maxPromptPages {
			go func() { done <- rate.take(t.Context(), "crowd") }()
		}

		time.Sleep(time.Second)
		if !rate.take(t.Context(), "other") || time.Since(began) > time.Second+3*rate.price {
			t.Errorf("the other caller has waited for %v", time.Since(began)-time.Second)
		}
		for range 3 * maxPromptPages {
			if !<-done {
				t.Error("a question was not paced")
			}
		}
		if took := time.Since(began); took < 1900*time.Millisecond {
			t.Errorf("the crowd took only %v", took)
		}
	})
}
