package gateway

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// oneWay is the delay between replica 0 and replica 1, its nearest peer. Each further peer is a millisecond further.
const oneWay = 50 * ms

// A site is one of several real gateways, whose replicas all execute a write three delays after it has been sent.
type site struct {
	*signing
	bareMember
	all   []*site
	index int

	// treat, if set, may change an early question for this site, or drop it by returning false.
	treat func(*message.FetchSignature) bool
	trip  time.Duration

	mu       sync.Mutex
	epoch    uint64
	liesOnce bool
	executed uint64 // executed is the last batch. Batch n executes request n.
	asked    int    // asked counts the questions that have arrived.
	drafts   int    // drafts counts the answers that this site has worked out for its peers.
	accused  quorum.Set
}

func newSites(t *testing.T, count int) []*site {
	all := make([]*site, count)
	cfg := &config.Config{Nodes: make([]config.Node, count)}
	var members []int
	for i := range all {
		members = append(members, i)
	}

	for i := range all {
		x := &site{all: all, index: i, trip: 2 * oneWay}
		s := &Server{backend: x, index: i, port: idlePort(t, unconfigured{})}
		s.o.Send = x.send
		s.present.Store(cfg)
		s.members.Store(&members)

		x.signing = newSigning(s)
		s.signing = x.signing
		x.key.Store(new(crypto.DevelopmentSigner(s.cluster, i)))
		all[i] = x
	}
	return all
}

func (x *site) RoundTrip() time.Duration { return x.trip }

func (x *site) locked(f func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	f()
}

func (x *site) KeepExhibit(e *pbftv1.Exhibit) error {
	if len(e.GetAgainst()) >= 3 {
		x.locked(func() { x.accused = x.accused.With(int(e.GetAccused().GetReplica())) })
	}
	return nil
}

func (x *site) send(to int, m message.Message) bool {
	peer := x.all[to]
	delay := oneWay + time.Duration(x.index+to-1)*ms

	switch m := m.(type) {
	case *message.Signature:
		time.AfterFunc(delay, func() { peer.take(x.index, m) })
	case *message.FetchSignature:
		q := *m
		time.AfterFunc(delay, func() {
			peer.locked(func() { peer.asked++ })
			if q.Batch > 0 || peer.treat == nil || peer.treat(&q) {
				peer.serve(x.index, &q)
			}
		})
	}
	return true
}

// Draft implements Backend.
func (x *site) Draft(asker int, q *message.FetchSignature, done func(*Draft)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if asker != x.index {
		x.drafts++
	}
	if q.Batch != q.Number || q.Batch > x.executed {
		done(&Draft{Err: errors.New("the batch has not executed the request")})
		return
	}

	d := &Draft{Receipt: &pbftv1.Receipt{}, Anchor: epochproof.Anchor{Epoch: x.epoch, Voters: *x.s.members.Load()}}
	for _, member := range x.all {
		d.Anchor.Keys = append(d.Anchor.Keys, member.key.Load().Public())
	}

	receipt := request.Receipt{Epoch: x.epoch, Client: string(q.Op), Number: q.Number, N: q.Batch}
	receipt.Result[0] = 1
	if x.liesOnce {
		receipt.Result[0]++
		x.liesOnce = false
	}
	d.Statement = receipt.Append(nil, x.s.cluster)
	done(d)
}

func (x *site) execute(client string, n uint64) {
	x.locked(func() { x.executed = n })
	x.signing.executed(client, []request.Result{{Number: n, Status: request.StatusOK, N: n}})
}

// write has the next request executed and its receipt signed, and returns how long that took. The site knows the
// result once the time wait has passed since the execution. No question is a probe.
func (x *site) write(t *testing.T, wait time.Duration) time.Duration {
	t.Helper()
	began := time.Now()
	ctx, end := x.expectProof(t.Context(), aReceipt)
	defer end()

	n := x.executed + 1
	x.askEarly(ctx, &order{client: "c", number: n})
	time.Sleep(3 * oneWay)
	for _, member := range x.all {
		member.execute("c", n)
	}
	time.Sleep(wait)

	x.writeSigners.takeProbe(int32(aReceipt), time.Now())
	x.wantReceipt(ctx, t, n)
	return time.Since(began)
}

func (x *site) wantReceipt(ctx context.Context, t *testing.T, n uint64) {
	t.Helper()
	q := message.FetchSignature{Subject: int32(aReceipt), Op: []byte("c"), Number: n, Batch: n}
	d, err := x.gather(ctx, q, api.MaxWait)
	if err != nil {
		t.Fatal(err)
	}
	(&signerLab{signing: x.signing, t: t, anchor: d.Anchor}).checkSignatures(d)
}

// settledSites returns sites of which the first has timed its peers, and has asked no early question yet.
func settledSites(t *testing.T, count int) []*site {
	all := newSites(t, count)
	for _, x := range all {
		x.execute("c", 1)
	}
	for range 30 {
		all[0].wantReceipt(t.Context(), t, 1)
		time.Sleep(time.Second)
	}

	tally(all)
	return all
}

// tally waits for all messages, and returns how many questions and drafts there have been since the last call.
func tally(all []*site) (asked, drafts int) {
	time.Sleep(2 * stragglerWait)
	for _, x := range all {
		x.locked(func() {
			asked += x.asked
			drafts += x.drafts
			x.asked = 0
			x.drafts = 0
		})
	}
	return asked, drafts
}

func TestAWriteIsSignedOneDelayAfterItsExecutionAndOnlyOnce(t *testing.T) {
	for name, c := range map[string]struct {
		replicas      int
		wait, took    time.Duration
		asked, drafts int
	}{
		"the signature is on its way": {replicas: 4, took: 4 * oneWay, asked: 2, drafts: 1},
		"the signature has arrived":   {replicas: 4, wait: oneWay + ms, took: 4*oneWay + ms, asked: 1, drafts: 1},
		"two are on their way":        {replicas: 7, took: 4*oneWay + ms, asked: 4, drafts: 2},
		"one of two has arrived":      {replicas: 7, wait: oneWay + ms/2, took: 4*oneWay + ms, asked: 3, drafts: 2},
	} {
		testport.Bubble(t, func(t *testing.T) {
			all := settledSites(t, c.replicas)
			for range 10 {
				took := all[0].write(t, c.wait)
				if asked, drafts := tally(all); took != c.took || asked != c.asked || drafts != c.drafts {
					t.Fatalf("%s: it took %v, %d questions and %d drafts, want %+v", name, took, asked, drafts, c)
				}
			}

			for question := range all[0].awaited.Range {
				t.Errorf("%s: %+v is still awaited", name, question)
			}
		})
	}
}

func TestNoEarlyQuestionIsAskedNearby(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		all := settledSites(t, 4)
		all[0].trip = minEarlyTrip - 1
		all[0].write(t, 0)
		if asked, _ := tally(all); asked != 1 {
			t.Errorf("%d questions were asked", asked)
		}
	})
}

// answerAtOnce has an early question answered at once, as a usual one about batch 0.
func answerAtOnce(q *message.FetchSignature) bool {
	q.Index = 0
	return true
}

func TestAPeerThatIgnoresOrRefusesEarlyQuestionsDelaysNoWrite(t *testing.T) {
	for name, treat := range map[string]func(*message.FetchSignature) bool{
		"ignores": func(*message.FetchSignature) bool { return false },
		"refuses": answerAtOnce,
		"refuses late": func(q *message.FetchSignature) bool {
			time.Sleep(2 * oneWay)
			return answerAtOnce(q)
		},
	} {
		for _, wait := range []time.Duration{0, oneWay} {
			for _, peers := range []int{1, 3} {
				testport.Bubble(t, func(t *testing.T) {
					all := settledSites(t, 4)
					for _, peer := range all[1 : 1+peers] {
						peer.treat = treat
					}

					for range 5 {
						if took, usual := all[0].write(t, wait), 5*oneWay+wait; took > usual {
							t.Errorf("beside %d that %s, a write took %v instead of %v", peers, name, took, usual)
						}
					}
					tally(all)
				})
			}
		}
	}
}

func TestAFalseEarlySignatureDoesNotCountAndBecomesEvidence(t *testing.T) {
	for _, wait := range []time.Duration{0, oneWay + ms} {
		testport.Bubble(t, func(t *testing.T) {
			all := settledSites(t, 4)
			all[1].liesOnce = true
			if took := all[0].write(t, wait); took > 6*oneWay+3*ms {
				t.Errorf("the write took %v, want the others to be asked as soon as the lie is known", took)
			}

			tally(all)
			all[0].locked(func() {
				if all[0].accused != quorum.SetOf(1) {
					t.Errorf("there is evidence against the set %b", all[0].accused)
				}
			})
		})
	}
}

func TestAnEarlySignatureOfAnotherEpochDoesNotCount(t *testing.T) {
	for _, wait := range []time.Duration{ms, oneWay + ms} {
		testport.Bubble(t, func(t *testing.T) {
			all := settledSites(t, 4)
			time.AfterFunc(3*oneWay+ms/2, func() {
				for _, x := range all {
					x.locked(func() { x.epoch++ })
				}
			})

			if took := all[0].write(t, wait); took > 6*oneWay+3*ms {
				t.Errorf("the write took %v", took)
			}
			tally(all)
		})
	}
}

func TestASignerThatDawdlesOnlyWithEarlyQuestionsLosesItsPlace(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		all := settledSites(t, 4)
		all[1].s.o.Send = func(to int, m message.Message) bool {
			time.AfterFunc(2*oneWay, func() { all[1].send(to, m) })
			return true
		}

		all[0].write(t, 0)
		if took := all[0].write(t, 0); took != 4*oneWay+ms {
			t.Errorf("the second write took %v, want the early signature of the second peer", took)
		}
		tally(all)
	})
}

func earlyReceipt(id uint64, client string) *message.FetchSignature {
	return &message.FetchSignature{ID: id, Subject: int32(aReceipt), Op: []byte(client), Number: 1, Index: onceExecuted}
}

func TestEachPeersEarlyQuestionsHaveBoundsOfTheirOwn(t *testing.T) {
	long := strings.Repeat("c", message.MaxReadBytes)
	for name, c := range map[string]struct {
		client       string
		pause, after time.Duration
		kept         int
	}{
		"rate":  {client: "c", kept: maxProofs},
		"count": {client: "c", pause: time.Second / maxProofs, kept: maxEarlyQuestions},
		"bytes": {client: long, kept: maxEarlyBytes / (2 * len(long))},
		"age":   {client: "c", after: maxEarlyAge + 1},
	} {
		testport.Bubble(t, func(t *testing.T) {
			x := newSites(t, 4)[0]
			var drafts [4]int
			x.s.backend = drafter{draft: func(asker int, _ func(*Draft)) { drafts[asker]++ }}

			for id := range uint64(3 * maxProofs) {
				x.serve(1, earlyReceipt(id, c.client))
				time.Sleep(c.pause)
			}
			time.Sleep(c.after)
			x.serve(2, earlyReceipt(0, c.client))
			x.serve(1, &message.FetchSignature{}) // The peer's usual questions are not affected either.

			x.execute(c.client, 1)
			if want := [4]int{0, c.kept + 1, 1}; drafts != want {
				t.Errorf("%s: the peers got %v drafts, want %v", name, drafts, want)
			}

			time.Sleep(maxEarlyAge + 1)
			x.execute("another", 2)
			if w := x.rooms[1]; len(w.all)+len(w.byID)+len(w.waiting)+w.bytes != 0 {
				t.Errorf("%s: something is left of the questions", name)
			}
		})
	}
}

func TestAQuestionIsPassedOverOnlyIfItsAnswerHasBeenSentOnThisLink(t *testing.T) {
	for name, c := range map[string]struct {
		before func(*site)
		drafts int
	}{
		"it has been sent":     {before: func(x *site) { x.execute("c", 1) }, drafts: 1},
		"the request is ahead": {before: func(*site) {}, drafts: 1},
		"the link is new": {drafts: 2, before: func(x *site) {
			x.execute("c", 1)
			x.linked(1)
		}},
		"there was no answer": {drafts: 2, before: func(x *site) {
			x.signing.executed("c", []request.Result{{Number: 1, Status: request.StatusOK, N: 1}})
		}},
	} {
		testport.Bubble(t, func(t *testing.T) {
			all := newSites(t, 4)
			x := all[0]
			var sent []uint64
			x.s.o.Send = func(_ int, m message.Message) bool {
				x.locked(func() { sent = append(sent, m.(*message.Signature).ID) })
				return true
			}

			x.serve(1, earlyReceipt(7, "c"))
			c.before(x)
			x.serve(1, &message.FetchSignature{ID: 8, Subject: int32(aReceipt), Op: []byte("c"), Number: 1, Batch: 1})
			x.execute("c", 1)

			_, drafts := tally(all)
			if drafts != c.drafts || slices.Contains(sent, 8) == (name == "it has been sent") {
				t.Errorf("%s: there were %d drafts, and answers to %v", name, drafts, sent)
			}
		})
	}
}
