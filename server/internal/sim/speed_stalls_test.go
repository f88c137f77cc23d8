package sim

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// These tests tell a primary that has fallen silent from one that is still talking, but cannot get its work done.

// stall keeps the inputs of one kind from a replica's core for a while. With InDurable, that is a disk that hangs, and
// with InExecuted, an application.
func (w *world) stall(replica int, kind consensus.InputKind, length int64) {
	h := w.hosts[replica]
	check := h.loop.Filter
	var held []consensus.Input
	h.loop.Filter = func(in *consensus.Input) bool {
		if in.Kind != kind {
			return check(in)
		}
		held = append(held, *in)
		return false
	}

	w.after(length, func() {
		h.loop.Filter = check
		for _, in := range held {
			h.enqueueInput(in)
		}
	})
}

// balance makes client 0 call the given replicas in turn, as it would behind a load balancer.
func (w *world) balance(replicas ...int) {
	c := w.clients[0]
	w.every(oneSecond, 5*millisecond, func() {
		if len(c.outstanding) == 0 {
			c.gateway = replicas[c.answered%len(replicas)]
		}
	})
}

// keepAccusing makes a faulty backup accuse the first primary all the time, so that with four replicas a single
// mistaken backup would depose it.
func (w *world) keepAccusing(faulty int) {
	liar := w.hosts[faulty].liar
	liar.behaviours = append(liar.behaviours, &slandering{})
	w.every(oneSecond, 100*millisecond, func() { liar.Broadcast(&message.Pace{Slow: true}) })
}

// wantStallsTolerated stalls the primary's disk twice. Replica 3 must not vote, so that the quorum needs that disk.
func (w *world) wantStallsTolerated(t *testing.T) {
	t.Helper()
	const stall = 450 * millisecond
	w.balance(0, 1, 2)
	w.every(3*oneSecond, 8*oneSecond, func() { w.stall(0, consensus.InDurable, stall) })
	longest := w.longestWait(0, 3*oneSecond)
	w.runUntil(t, 13*oneSecond)

	if w.live.highestView() > 0 {
		t.Errorf("L9 at %s: a correct primary was deposed %s", us(w.now), w.causes())
	}
	if *longest < stall/2 || *longest > stall+100*millisecond {
		t.Errorf("the longest wait was %s, want about the stall of %s", us(*longest), us(stall))
	}
}

func TestAStallingDiskChangesNoViewWhileAReplicaIsDown(t *testing.T) {
	t.Parallel()
	w := setting{4, nearby, ModeUnary}.world(3, nil)
	w.at(oneSecond, func() { w.pauseFor(3, 100*oneSecond) })
	w.wantStallsTolerated(t)
}

func TestAFaultyBackupCannotDeposeAPrimaryWhoseDiskStalls(t *testing.T) {
	t.Parallel()
	w := setting{4, nearby, ModeUnary}.world(3, nil)
	w.keepAccusing(3)
	w.net.drop = func(from, _ int, m message.Message) bool {
		return from == 3 && (phaseOf(m) == "prepare" || phaseOf(m) == "commit")
	}
	w.wantStallsTolerated(t)
}

// To a backup that has lost its own links, the primary seems silent too.
func TestAShortOutageOfABackupIsNotBlamedOnThePrimary(t *testing.T) {
	t.Parallel()
	for _, length := range []int64{400 * millisecond, 900 * millisecond} {
		w := setting{4, nearby, ModeUnary}.world(3, nil)
		w.keepAccusing(3)
		w.at(2*oneSecond, func() { w.isolate(2, length, false) })
		w.runUntil(t, 4*oneSecond)
		if w.live.highestView() > 0 {
			t.Errorf("L9: an outage of %s deposed a correct primary %s", us(length), w.causes())
		}
	}
}

// The primary's event loop keeps answering, so it is not silent, and only its debt can depose it.
func TestL12AHalfDeadPrimaryCostsOnePause(t *testing.T) {
	longtest.Slow(t)
	for _, c := range []struct {
		name string
		kind consensus.InputKind
	}{{"its disk hangs", consensus.InDurable}, {"its application hangs", consensus.InExecuted}} {
		eachSetting(t, c.name, func(t *testing.T, s setting) {
			w := s.world(0, nil)
			end := liesAt + s.choose(20_000, 200_000) // A hung disk delays nobody until the primary's window is full.
			w.at(liesAt, func() { w.stall(0, c.kind, 2*end) })
			before, after := w.meanWait(oneSecond, liesAt), w.meanWait(end-liesAt, end)
			longest := w.longestWait(0, liesAt)
			w.runUntil(t, end)

			t.Logf("mean %s, then %s; longest %s %s", us(before()), us(after()), us(*longest), w.causes())
			if view := w.live.highestView(); view != 1 {
				t.Errorf("L12: the view is %d, want 1", view)
			}
			if most := s.choose(1400, 3200); *longest > most || after() > before()+25*millisecond+6*s.delay {
				t.Errorf("L12: want a pause of at most %s, and then at most 25 ms and three round trips more", us(most))
			}
		})
	}
}
