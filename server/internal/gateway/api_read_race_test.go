package gateway

import (
	"errors"
	"slices"
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// read has a key read that every batch changes. Row i holds the batches from which the four replicas answer attempt
// i+1, and the last row is repeated.
func (l *signerLab) read(batches ...[4]byte) (result byte, took time.Duration, err error) {
	l.t.Helper()
	l.forgetQuestions()
	l.batchAt = func(replica, attempt int) byte { return batches[min(attempt, len(batches))-1][replica] }

	began := time.Now()
	out, err := l.s.prove(l.t.Context(), &pbftv1.ProveRequest{Subject: aRead}, 0)
	if err != nil {
		return 0, time.Since(began), err
	}

	answer := out.GetAnswer()
	statement := signedanswer.Statement(l.s.cluster, answer)
	l.checkSignatures(&Draft{Answer: answer, Anchor: l.anchor, Statement: statement})
	return answer.GetResult()[0], time.Since(began), nil
}

func TestSignaturesOfEarlierAttemptsAtAReadStillCount(t *testing.T) {
	for name, c := range map[string]struct {
		batches [][4]byte
		took    time.Duration
	}{
		"this replica was behind":  {batches: [][4]byte{{1, 2, 2, 2}, {2, 3, 3, 3}}, took: 10 * ms},
		"one peer has caught up":   {batches: [][4]byte{{2, 2, 1, 1}, {2, 3, 2, 3}}, took: 20 * ms},
		"a peer counts only once":  {batches: [][4]byte{{2, 2, 1, 1}, {2, 2, 1, 1}, {2, 2, 2, 1}}, took: 30 * ms},
		"its own counts only once": {batches: [][4]byte{{2, 1, 1, 1}, {2, 2, 1, 1}, {2, 1, 2, 1}}, took: 30 * ms},
	} {
		testport.Bubble(t, func(t *testing.T) {
			l := newSignerLab(t, 10*ms, 10*ms, 10*ms)
			if result, took, err := l.read(c.batches...); result != 2 || took != c.took {
				t.Errorf("%s: read %d after %v, want 2 after %v: %v", name, result, took, c.took, err)
			}
			if accused := l.accused(); accused != 0 {
				t.Errorf("%s: there is evidence against the set %b", name, accused)
			}
		})
	}
}

func TestARaceDoesNotWaitLongForAFrozenReplica(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := newSignerLab(t, ms, ms, forever)
		if result, took, err := l.read([4]byte{2, 2, 1}, [4]byte{2, 2, 2}); result != 2 || took != 3*ms {
			t.Errorf("read %d after %v: %v", result, took, err)
		}
	})
}

func TestANearLiarCannotUseUpTheAttemptsBeforeADistantVoterAnswers(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := newSignerLab(t, ms, ms, 150*ms)
		l.peers[1].lies = true
		if result, took, err := l.read([4]byte{2, 2, 2, 2}); result != 2 || took != 150*ms || len(l.named) == proofAttempts {
			t.Errorf("read %d after %v and %d attempts: %v", result, took, len(l.named), err)
		}
		if !l.accused().Has(1) {
			t.Error("there is no evidence against the liar")
		}
	})
}

func TestOnlyALastingRaceMakesTheSignersWaitForABatch(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := newSignerLab(t, ms, ms, ms)
		_, _, err := l.read([4]byte{10, 11, 12, 13}, [4]byte{14, 15, 16, 17}, [4]byte{20, 21, 22, 23},
			[4]byte{45, 46, 47, 48}, [4]byte{160, 161, 162, 163})
		if want := []uint64{0, 14 + 4 + 1, 20 + 2*6 + 1, 45 + 3*25 + 1, 160 + 4*115 + 1}; !slices.Equal(l.named, want) {
			t.Errorf("the attempts named the batches %v, want %v", l.named, want)
		}
		if !errors.Is(err, errKeepsRacing) {
			t.Errorf("got %v, want the advice to order the read", err)
		}

		// After a single write, no further batch may ever come.
		_, _, err = l.read([4]byte{1, 1, 2, 2}, [4]byte{1, 1, 2, 2}, [4]byte{2, 2, 2, 2})
		if err != nil || !slices.Equal(l.named, []uint64{0, 0, 0}) {
			t.Errorf("the attempts named the batches %v: %v", l.named, err)
		}
	})
}
