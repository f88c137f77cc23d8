package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// commitWithout has replicas 0, 1 and 2 commit b, whose proposal has not reached replica 3.
func (l *lab) commitWithout(b *message.Batch) {
	for i := range 3 {
		l.hear(i, &message.Prepare{N: b.Header.N, Digest: b.Digest})
		l.hear(i, &message.Commit{N: b.Header.N, Digest: b.Digest})
	}
}

// ticksInTouch lets time pass while the peers are heard from.
func (l *lab) ticksInTouch(ticks uint64) (lines []string) {
	for range ticks / 10 {
		for i := range 3 {
			l.hear(i, &message.Status{Status: message.Normal})
		}
		lines = append(lines, l.ticks(10)...)
	}
	return lines
}

func TestSection7_2_ABackupThatLacksACommittedBodyStaysInTheView(t *testing.T) {
	l := newLab(t, 4, 3, roomy)
	g := makeGroup("a", 1)
	l.offer(g, Source{Alone: true})
	first := l.sizedBatch(1, 8<<10)
	second := message.NewBatch(l.c.id, message.Header{N: 2, WallUS: l.c.wallUS}, []request.GroupView{g})
	l.commitWithout(first)
	l.commitWithout(second)
	l.wantNone(l.ticksInTouch((fairFactor+1)*l.timeout()), "view-change")
	l.step(Input{Kind: InMessage, From: 1, Msg: &message.Body{Batch: first}})
	l.wantNone(l.ticks(1), "view-change") // This tick comes before the batch has been executed.
	l.wantNone(l.ticksInTouch(l.timeout()), "view-change")
	l.hear(1, &message.Body{Batch: second})
	l.wantNone(l.ticksInTouch(2*l.timeout()), "view-change")

	l.offer(makeGroup("b", 1), Source{Alone: true}) // Now the primary really stops.
	l.want(l.ticksInTouch(l.timeout()+10), "view-change v1")
}

func TestSection7_2_KeepingABackupBehindHidesNoCensorship(t *testing.T) {
	l := newLab(t, 4, 3, roomy)
	l.offer(makeGroup("victim", 1), Source{Alone: true})
	late := l.batch(1, "a", 1)
	l.commitWithout(late)
	for n := uint64(2); l.normal(); n++ {
		if l.tick > (fairFactor+2)*l.Replica.c.Timeout {
			t.Fatal("the primary is not suspected")
		}
		next := l.batch(n, "a", n)
		l.commitWithout(next)
		l.hear(1, &message.Body{Batch: late})
		late = next
		l.ticksInTouch(l.timeout() / 2)
	}
}

func TestSection8_1_ACommittedBodyIsFetchedFromABackup(t *testing.T) {
	l := newLab(t, 4, 3, roomy)
	l.bodySize = 8 << 10
	l.commitWithout(l.sizedBatch(1, 8<<10))
	for l.peek(1).fetch.tries == 0 && l.tick < l.timeout() {
		l.ticks(1)
	}
	if f := l.peek(1).fetch; f.tries != 1 || f.source == l.primary() {
		t.Errorf("the body was requested %d times, most recently from replica %d; want once, from a backup",
			f.tries, f.source)
	}
}

func TestSection3_3_AQueuedProposalIsNotMistakenForClockSkew(t *testing.T) {
	l := newLab(t, 4, 3, roomy)
	queued, old := l.batch(1, "a", 1), l.batch(2, "a", 2)
	l.c.wallUS += 60e6
	l.ticks(1)
	l.commitWithout(queued)
	lines := l.hear(0, &message.PrePrepare{Batch: queued})
	l.want(lines, "execute n1")
	l.wantNone(lines, "clock skew")
	l.want(l.hear(0, &message.PrePrepare{Batch: old}), "clock skew")
}

func TestSection3_3_AFreezeIsNotMistakenForClockSkew(t *testing.T) {
	l := newLab(t, 4, 3, roomy)
	waiting, old := l.batch(1, "a", 1), l.batch(2, "a", 2)
	l.c.tick += 1500
	l.c.wallUS += 15e6
	l.ticks(1)
	l.wantNone(l.hear(0, &message.PrePrepare{Batch: waiting}), "clock skew")

	l.pace.thawsUntil = l.tick
	l.want(l.hear(0, &message.PrePrepare{Batch: old}), "clock skew")
}

// A replica that has restarted, or was cut off, is sent the proposals that it has missed.
func TestSection3_3_AResentProposalIsNotMistakenForClockSkew(t *testing.T) {
	l := newLab(t, 4, 3, roomy)
	missed, old := l.batch(1, "a", 1), l.batch(2, "a", 2)
	l.c.wallUS += 60e6
	l.ticksInTouch(l.timeout() + 1)
	l.do(Input{Kind: InConnected, From: 0})
	l.wantNone(l.hear(0, &message.PrePrepare{Batch: missed}), "clock skew")

	l.peers[0].linkedAt -= l.timeout() + 1
	l.want(l.hear(0, &message.PrePrepare{Batch: old}), "clock skew")
}

func TestSection9_1_TheCheaperWayIsChosenEarly(t *testing.T) {
	const gap, size = 1024, 30 << 10
	for stateSize, wantState := range map[int]bool{10 << 20: true, 100 << 20: false} {
		l := newLab(t, 4, 1, roomy)
		var all message.Committed
		var batches []*message.Batch
		for n := range uint64(64) {
			batches = append(batches, l.sizedBatch(n+1, size))
			all.Entries = append(all.Entries, message.NDigest{N: n + 1, Digest: batches[n].Digest})
		}
		l.hear(0, l.proof(gap, batches[0].Digest))
		l.hear(2, &all)
		l.hear(3, &all)
		for _, b := range batches[:8] {
			l.ticks(1)
			l.step(Input{Kind: InMessage, From: 2, Msg: &message.Body{Batch: b}})
			l.out.Execs = nil // This test reports the execution itself, along with the size of the state.
			l.step(Input{Kind: InExecuted, Executed: &Executed{N: b.Header.N, StateBytes: stateSize}})
		}
		if got := l.catchUp.installing != 0; got != wantState {
			t.Errorf("with a state of %d bytes, the replica fetches the state: got %t, want %t", stateSize, got, wantState)
		}
		if asked := l.Replica.fetching.turns; wantState && asked*size > fetchWindow {
			t.Errorf("%d bodies were requested unnecessarily", asked)
		}
	}
}

// A faulty replica can begin one epoch after another by rejoining. If each epoch restarted the catch-up, a lagging
// replica would never give up on batches that the others no longer have.
func TestSection9_1_NewEpochsDoNotPostponeTheStateTransfer(t *testing.T) {
	l := newLab(t, 4, 3, roomy)
	for epoch := uint64(1); l.catchUp.installing == 0; epoch++ {
		if epoch > 20 {
			t.Fatalf("after %d ticks without a batch, the replica has not asked for the state", l.tick)
		}
		m, n := startOf(0), 64*epoch
		m.Epoch.Number, m.Epoch.Boundary, m.State.N, m.State.Epoch = epoch, n, n, epoch-1
		m.Certificate.Votes[0] = message.Checkpoint{Epoch: epoch - 1, N: n, Boundary: n}
		l.do(Input{Kind: InEpochStart, Epoch: m})
		if l.Epoch() != epoch {
			t.Fatalf("the replica is in epoch %d, want %d", l.Epoch(), epoch)
		}
		l.ticksInTouch(l.timeout() / 4)
	}
}

func TestSection8_1_ViewChangesAreResentOncePerLongRoundTrip(t *testing.T) {
	l := newLab(t, 4, 3, func(c *Config) {
		roomy(c)
		c.SyncInterval = 5
	})
	l.offer(makeGroup("a", 1), Source{Alone: true})
	l.want(l.ticksInTouch(l.timeout()+10), "view-change v1")
	roundTrip := 4 * l.busyInterval()
	l.peers[2].trip.Add(roundTrip)
	lacking := &message.Status{Status: message.Normal}
	l.want(l.hear(2, lacking), "view-change v1")
	l.ticks(int(roundTrip) - 1)
	l.wantNone(l.hear(2, lacking), "view-change")
	l.want(l.hear(1, lacking), "view-change v1") // The link to this peer is fast.
	l.ticks(1)
	l.want(l.hear(2, lacking), "view-change v1")
}
