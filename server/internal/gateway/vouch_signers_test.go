package gateway

import (
	"slices"
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

const (
	ms      = time.Millisecond
	forever = time.Hour

	aPage     = pbftv1.Subject_SUBJECT_STATE
	aReceipt  = pbftv1.Subject_SUBJECT_RECEIPT
	anOutcome = pbftv1.Subject_SUBJECT_OUTCOME
	aRead     = pbftv1.Subject_SUBJECT_READ
)

// want has an answer signed between two probes, and checks how long it took and who was asked.
func (l *signerLab) want(subject pbftv1.Subject, took time.Duration, asked ...int) {
	l.t.Helper()
	l.writeSigners.takeProbe(int32(subject), time.Now())
	l.pageSigners.takeProbe(int32(subject), time.Now())

	if got := l.sign(subject); got != took || !slices.Equal(l.asked, asked) {
		l.t.Errorf("%v took %v and the peers %v, want %v and %v", subject, got, l.asked, took, asked)
	}
}

// write has receipts signed one after the other for a while, and returns how long each took.
func (l *signerLab) write(period time.Duration) (took []time.Duration) {
	for began := time.Now(); time.Since(began) < period; time.Sleep(20 * ms) {
		took = append(took, l.sign(aReceipt))
	}
	return took
}

// settledLab returns a lab whose replica has had time to measure its peers.
func settledLab(t *testing.T, delays ...time.Duration) *signerLab {
	l := newSignerLab(t, delays...)
	l.write(8 * time.Second)
	return l
}

func mean(all []time.Duration) (sum time.Duration) {
	for _, d := range all {
		sum += d
	}
	return sum / time.Duration(len(all))
}

func TestOnlyAsManyReplicasAreAskedAsMustSign(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := newSignerLab(t, 0, 0, 0)
		l.want(aPage, 0, 1)
		l.want(aReceipt, 0, 1)
		l.want(anOutcome, 0, 1)
		l.want(aRead, 0, 1, 2, 3)

		l.result = 3 // It takes a quorum to say that a position is foreign.
		l.want(aPage, 0, 1, 2)
	})
}

func TestAReceiptGetsAFurtherSignerWhileANewcomerHasNoVote(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := newSignerLab(t, ms, ms, ms, 0)
		l.setVoters(0, 1, 2, 3)
		l.want(aReceipt, ms, 1, 2)
	})
}

func TestAReplicaWhoseSignatureDoesNotCountAsksOneMorePeer(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := newSignerLab(t, ms, ms, ms, ms)
		l.setVoters(1, 2, 3, 4)
		l.want(anOutcome, ms, 1, 2)

		l = newSignerLab(t, ms, ms, ms)
		l.key.Store(new(l.signer(9))) // The key is that of another epoch.
		l.want(anOutcome, ms, 1, 2)
	})
}

func TestASignerThatIsLateOrWrongHoldsUpOnlyOnePage(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := newSignerLab(t, forever, 0, 0)
		l.want(aPage, pageTerms.slack, 1, 2, 3)
		l.want(aPage, 0, 2)

		l.peers[2].delay = pageTerms.grace
		l.want(aPage, pageTerms.grace, 2)
		l.peers[2].delay = 2 * pageTerms.grace
		l.want(aPage, 2*pageTerms.grace, 2)
		l.want(aPage, 0, 3)

		l.peers[3].lies = true
		l.want(aPage, 2*pageTerms.grace, 3, 2, 1)
		l.want(aPage, 2*pageTerms.grace, 2)
	})
}

func TestADistantReplicaUsesItsNearestPeersAndIsNoSlowerThanIfItAskedAll(t *testing.T) {
	for _, c := range []struct {
		delays  []time.Duration
		took    time.Duration
		nearest []int
	}{
		{delays: []time.Duration{ms, 40 * ms, 150 * ms}, took: ms, nearest: []int{1}},
		{delays: []time.Duration{150 * ms, 40 * ms, ms}, took: ms, nearest: []int{3}},
		{delays: []time.Duration{300 * ms, 150 * ms, 160 * ms}, took: 150 * ms, nearest: []int{2}},
		{delays: []time.Duration{150 * ms, 90 * ms, 40 * ms, 150 * ms, ms, 50 * ms}, took: 40 * ms, nearest: []int{5, 3}},
	} {
		testport.Bubble(t, func(t *testing.T) {
			l := newSignerLab(t, c.delays...)
			if first := l.sign(aReceipt); first != c.took {
				t.Errorf("with peers at %v, the first write took %v", c.delays, first)
			}

			l.write(2 * time.Second)
			if slowest := slices.Max(l.write(3 * time.Second)); slowest != c.took {
				t.Errorf("with peers at %v, a write took %v", c.delays, slowest)
			}
			l.want(aReceipt, c.took, c.nearest...)
		})
	}
}

// The signer knows the limit exactly. In the second case, it is also prompt whenever it has not been chosen.
func TestASignerThatStaysJustWithinTheLimitGainsNothing(t *testing.T) {
	for _, honest := range []time.Duration{2 * ms, 40 * ms} {
		for _, cunning := range []bool{false, true} {
			testport.Bubble(t, func(t *testing.T) {
				l := settledLab(t, ms, honest, 150*ms)

				var longest time.Duration
				l.beforeAnswer = func() {
					chosen := l.writeSigners.order([]int{1, 2, 3}, 0)[0]
					limit := l.writeSigners.limit(quorum.SetOf(chosen), 0)
					longest = max(longest, limit)

					l.peers[1].delay = limit - time.Microsecond
					if cunning && chosen != 1 {
						l.peers[1].delay = ms
					}
				}
				took := l.write(20 * time.Second)

				slowed := len(slices.DeleteFunc(slices.Clone(took), func(d time.Duration) bool { return d <= honest }))
				if slowed == 0 || slowed > len(took)/4 || mean(took) > honest*11/10 {
					t.Errorf("%d of %d writes were slowed, to a mean of %v beside a peer at %v", slowed, len(took), mean(took), honest)
				}
				if longest > 2*honest+writeTerms.slack {
					t.Errorf("the limit rose to %v beside a peer at %v", longest, honest)
				}
			})
		}
	}
}

func TestAFrozenSignerHoldsUpOneWriteAndIsUsedAgainOnceItRecovers(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := settledLab(t, ms, 40*ms, 150*ms)
		l.peers[1].delay = forever
		limit := l.writeSigners.limit(quorum.SetOf(1), 0)
		if limit < 3*ms || limit > 2*ms+writeTerms.slack {
			t.Errorf("the limit is %v for a peer at 1ms", limit)
		}

		l.want(aReceipt, limit+40*ms, 1, 2, 3)
		if slowest := slices.Max(l.write(10 * time.Second)); slowest != 40*ms {
			t.Errorf("a later write took %v", slowest)
		}

		l.peers[1].delay = ms
		l.write(5 * time.Second)
		l.want(aReceipt, ms, 1)
	})
}

func TestADeadSignerHoldsUpNothing(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := settledLab(t, ms, 40*ms, 150*ms)
		l.peers[1].dead = true
		l.want(aReceipt, 40*ms, 2)
		l.peers[1].dead = false
		l.want(aReceipt, ms, 1)
	})
}

func TestASignerThatRefusesOrLiesIsReplacedAtOnceHoweverQuickItIs(t *testing.T) {
	for _, fault := range []labPeer{{refuses: true}, {lies: true}, {garbles: true}} {
		testport.Bubble(t, func(t *testing.T) {
			l := settledLab(t, ms, 40*ms, 150*ms)
			l.peers[1] = fault
			l.want(aReceipt, 40*ms, 1, 2, 3)
			l.write(5 * time.Second)
			l.want(aReceipt, 40*ms, 2)

			if accused := l.accused(); accused.Has(1) != fault.lies || accused.Without(1) != 0 {
				t.Errorf("beside %+v, there is evidence against the set %b", fault, accused)
			}
		})
	}
}

func TestTwoLiarsAmongSevenDoNotAddUpTheirDelays(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := settledLab(t, ms, 10*ms, 11*ms, 20*ms, 30*ms, 40*ms)
		limit := l.writeSigners.limit(quorum.SetOf(1, 2), 0)
		l.peers[1] = labPeer{delay: limit - ms, lies: true}
		l.peers[3] = labPeer{delay: forever}

		l.want(aReceipt, limit-ms+20*ms, 1, 2, 3, 4, 5, 6)
		l.write(3 * time.Second)
		l.want(aReceipt, 20*ms, 2, 4)
		if accused := l.accused(); accused != quorum.SetOf(1) {
			t.Errorf("there is evidence against the set %b", accused)
		}
	})
}

// A peer signs a receipt only once it has executed the batch.
func TestAPeerThatIsABatchBehindLosesItsPlaceOnlyIfThatLasts(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := settledLab(t, ms, 10*ms, 150*ms)
		l.peers[1].delay = 6 * ms
		l.want(aReceipt, 6*ms, 1, 2, 3)
		l.peers[1].delay = ms
		l.want(aReceipt, ms, 1)

		l.peers[1].delay = 15 * ms
		l.write(time.Second)
		l.want(aReceipt, 10*ms, 2)
		if accused := l.accused(); accused != 0 {
			t.Errorf("there is evidence against the set %b", accused)
		}
	})
}

func TestAReplicaThatIsBehindDoesNotBlameItsPeers(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := settledLab(t, 40*ms, ms, 150*ms)
		l.work = 30 * ms
		if slowest := slices.Max(l.write(5 * time.Second)); slowest != l.work {
			t.Errorf("a write took %v", slowest)
		}
		l.want(aReceipt, l.work, 2)
	})
}

func TestALiarThatIsNeverChosenIsExposedByAProbe(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := settledLab(t, ms, 40*ms, 150*ms)
		l.peers[3].lies = true
		time.Sleep(writeTerms.probeEvery)
		l.sign(anOutcome) // It yields no evidence, and must not take the receipt's probe.
		l.sign(aReceipt)
		if accused := l.accused(); accused != quorum.SetOf(3) {
			t.Errorf("there is evidence against the set %b", accused)
		}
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
