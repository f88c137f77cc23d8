package consensus

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// proof returns a certificate signed by replicas 0, 2 and 3.
func (l *lab) proof(n uint64, d crypto.Digest) *message.StableCertificate {
	var c message.Certificate
	for _, i := range []int{0, 2, 3} {
		c.Votes = append(c.Votes, *l.vote(i, n, d))
	}
	return &message.StableCertificate{Certificate: c}
}

// act runs f as if an input had triggered it, and returns the effects.
func (l *lab) act(f func(*Replica)) (lines []string) {
	l.c.trace = func(_ string, args ...any) { lines = append(lines, fmt.Sprint(args...)) }
	l.node.do(f)
	return lines
}

func TestSection6_2_WatermarkFollowsTheCertificate(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.want(l.hear(0, l.proof(4, crypto.Digest{5})), "stable n4")
	if l.h != 4 || l.lastExec != 0 || l.lastCommitted != 4 {
		t.Fatalf("got h=%d, lastExec=%d and lastCommitted=%d, want 4, 0 and 4", l.h, l.lastExec, l.lastCommitted)
	}
}

func TestSection6_2_ABehindReplicaVotesAboveTheWatermark(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.hear(0, l.proof(16, crypto.Digest{5}))
	b := l.batch(20, "a", 1)
	l.want(l.hear(0, &message.PrePrepare{Batch: b}), "send all: prepare v0 n20")
	l.want(l.hear(0, &message.PrePrepare{Batch: l.batch(33, "a", 2)}), "outside_window")
	l.want(l.hear(0, &message.PrePrepare{Batch: l.batch(16, "a", 2)}), "outside_window")
}

// The replica keeps what it learned before the watermark moved past it, and learns the rest from the Committed
// messages of f+1 replicas.
func TestSection9_1_ASmallGapIsReplayed(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	var batches []*message.Batch
	for n := range uint64(4) {
		batches = append(batches, l.batch(n+1, "a", n+1))
	}
	l.hear(0, &message.PrePrepare{Batch: batches[1]}) // The batch is not committed yet, but its body is here.
	l.hear(0, l.proof(4, crypto.Digest{5}))
	l.want(l.ticks(int(l.Replica.c.RetryFirst)*3), "fetch-committed 1..16")
	for _, i := range []int{2, 3} {
		var m message.Committed
		for _, b := range batches {
			m.Entries = append(m.Entries, message.NDigest{N: b.Header.N, Digest: b.Digest})
		}
		l.hear(i, &m)
	}
	for i, b := range batches {
		if i != 1 {
			l.hear(2, &message.Body{Batch: b})
		}
	}
	if l.lastExec != 4 || l.out.Install != nil || l.catchUp.installing != 0 {
		t.Fatalf("the replica executed %d batches and is installing checkpoint %d, want 4 batches and no state transfer",
			l.lastExec, l.catchUp.installing)
	}
	for i := range l.tail {
		if l.tail[i].n != 0 {
			t.Fatalf("the tail still holds batch %d", l.tail[i].n)
		}
	}
}

// The replica can replay the missing batches, but the others execute faster than it does.
func TestSection9_1_AGapThatGrowsIsTransferred(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.hear(0, l.proof(40, crypto.Digest{5}))
	for n := uint64(1); ; n++ {
		b := l.batch(n, "a", n)
		for _, i := range []int{2, 3} {
			l.hear(i, &message.Committed{Entries: []message.NDigest{{N: n, Digest: b.Digest}}})
		}
		l.hear(2, &message.Body{Batch: b})
		l.hear(0, l.proof(40+8*n, crypto.Digest{5}))
		if lines := l.ticks(20); has(lines, "install n") {
			break
		}
		if n == 15 {
			t.Fatalf("the replica is still replaying at batch %d with h=%d, want a state transfer", l.lastExec, l.h)
		}
	}
	l.wantNone(l.ticks(20), "install n") // The state is requested only once.
	l.want(l.hear(0, l.proof(1000, crypto.Digest{5})), "stable n1000")
	l.want(l.ticks(int(l.Replica.c.Timeout)), "install n1000")
}

// Replaying is preferred because it leaves no gap in the history.
func TestSection9_1_ALargeGapIsReplayedAsLongAsItShrinks(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.hear(0, l.proof(200, crypto.Digest{5}))
	for n := uint64(1); n < 200; n++ { // The state at 200 would differ from the made-up certificate.
		b := l.batch(n, "a", n)
		for _, i := range []int{2, 3} {
			l.hear(i, &message.Committed{Entries: []message.NDigest{{N: n, Digest: b.Digest}}})
		}
		l.hear(2, &message.Body{Batch: b})
		l.wantNone(l.ticks(5), "install n")
	}
	if l.lastExec != 199 {
		t.Fatalf("the replica executed %d batches, want 199", l.lastExec)
	}
}

func TestSection9_1_AGapThatNobodyServesIsTransferred(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.wantNone(l.hear(0, l.proof(4, crypto.Digest{5})), "install")
	l.want(l.ticks(int(l.Replica.c.Timeout)), "install n4")
}

func TestSection9_3_TheReplicaContinuesAfterTheTransfer(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.do(Input{Kind: InRequest, Group: makeGroup("a", 1, 2, 3), Source: Source{Alone: true}})
	l.do(Input{Kind: InRequest, Group: makeGroup("b", 1), Source: Source{Alone: true}})
	b := l.batch(21, "a", 3)
	l.hear(0, l.proof(20, crypto.Digest{5}))
	l.want(l.ticks(int(l.Replica.c.Timeout)), "install n20")
	l.commit(21, b)
	if l.lastExec != 0 {
		t.Fatal("a batch was executed before the state arrived")
	}
	l.want(l.do(Input{
		Kind: InStateInstalled, State: &message.State{N: 20, LastTimeUS: 77},
		Executed: &Executed{Windows: []Window{{Client: "a", Low: 2, Bits: []uint64{1 << 2}}}},
	}), "execute n21", "installed the state at n20")
	if l.lastExec != 21 || l.lastTimeUS <= 77 {
		t.Fatalf("the last executed batch is %d with time %d, want batch 21 with a time after 77", l.lastExec, l.lastTimeUS)
	}
	if l.pend.requests != 1 || l.pend.clients["b"] == nil {
		t.Fatalf("%d requests are pending, want only b's, which was not executed elsewhere", l.pend.requests)
	}
}

// The lack of progress is caused by the replica's own lag, not by the primary.
func TestSection7_2_ABehindReplicaBlamesNobody(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.hear(0, l.proof(20, crypto.Digest{5}))
	for n := uint64(21); n < 30; n++ {
		l.commit(n, l.batch(n, "a", n))
		l.wantNone(l.ticks(int(l.Replica.c.Timeout)-1), "view change")
	}
}

func TestSection7_3_TheViewChangeNamesTheCertificate(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.run(1, 2)
	l.hear(0, l.proof(20, crypto.Digest{5}))
	l.hear(0, &message.PrePrepare{Batch: l.batch(22, "a", 22)})
	l.want(l.act(func(r *Replica) { r.changeView(1, NoProgress) }), "view-change v1 by=1 h=20 P=0 Q=1")
}

func TestSection5_6_ALearnerKnowsTheViewOfFPlusOneOthers(t *testing.T) {
	l := newLab(t, 4, 3, func(c *Config) { c.Fresh = true })
	for i, v := range []uint64{1 << 40, 5, 5} {
		l.hear(i, &message.Status{Status: message.Normal, SeenYou: true, View: v})
	}
	l.hear(2, &message.Status{Status: message.Normal, SeenYou: true, View: 6})
	if l.status != message.Learner || l.view != 6 {
		t.Fatalf("the replica is %s in view %d, want learner in view 6", l.status, l.view)
	}
}

// The replica asked for view 2 before it learned that its disk had lost votes, and the others are now in view 1.
// The view that it asked for must not decrease (I14).
func TestSection5_7_ALearnerTakesNothingBack(t *testing.T) {
	l := newLab(t, 4, 3, nil)
	l.act(func(r *Replica) { r.changeView(2, Joined) })
	l.act(func(r *Replica) { r.setStatus(message.Learner, "test") })
	for i := range 2 {
		l.hear(i, &message.Status{Status: message.Normal, View: 1})
	}
	if l.view != 1 || l.views.asked != 2 {
		t.Errorf("the replica is in view %d and has asked for view %d, want 1 and 2", l.view, l.views.asked)
	}
}

// The requests of its clients may already have been executed in the state that is being fetched.
func TestSection7_2_AReplicaThatIsInstallingAStateSuspectsNobody(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.do(Input{Kind: InRequest, Group: makeGroup("a", 1), Source: Source{Alone: true}})
	l.hear(0, l.proof(20, crypto.Digest{5}))
	l.wantNone(l.ticks(5*int(l.Replica.c.Timeout)), "view-change")
	l.do(Input{Kind: InStateInstalled, State: &message.State{N: 20}, Executed: &Executed{}})
	l.want(l.ticks(int(l.Replica.c.Timeout)), "view-change v1")
}

// Under load, the newest certificate is never the one for h. The replica must request the state regardless.
func TestSection9_1_ANewerCertificateIsAlwaysOnItsWayToTheDisk(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.hear(0, l.proof(20, crypto.Digest{5}))
	for n := uint64(24); ; n += 4 {
		l.act(func(r *Replica) {
			r.ckpt.stable = &l.proof(n, crypto.Digest{5}).Certificate
			r.advanceWatermark(n - 4)
		})
		if lines := l.ticks(1); has(lines, "install n") {
			if c := l.catchUp; c.installing > l.h || c.installing+8 < l.h {
				t.Fatalf("the state at %d was requested, although h is %d", c.installing, l.h)
			}
			return
		}
		if n > 20+8*l.Replica.c.Timeout {
			t.Fatal("the state was not requested")
		}
	}
}

// Replaying would take as long as fetching the state, which includes those batches anyway. Once the state is
// installed, replay resumes from there immediately.
func TestSection9_1_NothingIsReplayedWhileAStateIsFetched(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.hear(0, l.proof(20, crypto.Digest{5}))
	l.want(l.ticks(int(l.Replica.c.Timeout)), "fetch-committed 1..", "install n20")
	l.hear(0, l.proof(40, crypto.Digest{5}))
	lines := l.ticks(int(l.Replica.c.Timeout))
	l.wantNone(lines, "fetch-committed 1..")
	l.want(lines, "install n40")
	l.do(Input{Kind: InStateInstalled, State: &message.State{N: 32}, Executed: &Executed{}})
	l.want(l.ticks(1), "fetch-committed 33..")
	l.wantNone(l.ticks(int(l.Replica.c.Timeout)/4), "install n")
}

func TestSection9_1_ABatchWithoutAnEntryEndsTheWaitForItsRequests(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.watched(1)
	l.watched(2)
	l.hear(0, l.proof(4, crypto.Digest{5}))

	b := l.batch(1, "a", 1)
	outside := &slot{n: 1, committedDigest: b.Digest}
	outside.addBody(b)
	l.act(func(r *Replica) { r.sendToExecution(outside, 0) })

	waiting := &l.pend.clients["a"].pending
	if l.lastExec != 1 || waiting.get(1) != nil || waiting.get(2) == nil {
		t.Fatalf("after batch %d, %d requests are pending, want only the one that was not executed",
			l.lastExec, waiting.count)
	}
}
