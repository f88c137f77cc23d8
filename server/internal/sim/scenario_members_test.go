package sim

import (
	"flag"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

var memberSeedsFlag = flag.Uint64("member-seeds", 8,
	"the maximum number of seeds that TestReplicasAreAddedAndRemovedUnderFaults runs")

// TestReplicasAreAddedAndRemovedUnderFaults runs seeds whose plans have enough changes to add and remove a replica.
func TestReplicasAreAddedAndRemovedUnderFaults(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	total, seeds := Coverage{}, *memberSeedsFlag
	for seed, runs := uint64(0), uint64(0); runs < seeds; seed++ {
		if p := draw(seed); !p.Members.Spare || p.Members.Changes < 4 || p.N > 5 {
			continue
		}
		if sampleIsComplete(total["replicas added"] > 0 && total["replicas removed"] > 0) {
			break
		}
		runs++
		r := Run(seed, options())
		judge(t, r)
		total.Add(r.Coverage)
	}
	added, removed := total["replicas added"], total["replicas removed"]
	t.Logf("%d replicas were added, %d removed", added, removed)
	if min(added, removed) == 0 {
		t.Error("want at least one replica added and one removed")
	}
}

// TestAForgottenViewChangeIsVoid shows why a replica that lost its disk must wait for a new epoch, and not
// just for a later checkpoint. Replica 3 asks for view 1, loses its disk and with it the memory of having
// asked, and votes again. Then replica 2 is cut off while the others continue. Finally replica 1 turns
// faulty, and starts view 1 from three view changes that know nothing of the latest batches: replica 2's, a
// false one of its own, and the one that replica 3 forgot.
func TestAForgottenViewChangeIsVoid(t *testing.T) {
	t.Parallel()
	const second = 1_000_000
	p := draw(1)
	plain(p)
	p.Durable, p.Timeout, p.MaxTimeout, p.Retry, p.End = true, 20, 400, second/5, 8*second
	p.Clients[0].Requests, p.Clients[0].Pause = 600, 20_000
	p.Liars = []LiarPlan{{Replica: 1}}
	p.Faults = []Fault{{Kind: Crash, Nodes: []int{3}, At: 2 * second, Until: 2*second + tick}}
	w := newWorld(p, &Options{Ignore: []string{"I20", "I6"}}) // These would only report that replica 3 votes.
	w.hasty = true
	var forgotten, lagging *message.ViewChange
	w.net.drop = func(from, to int, m message.Message) bool {
		_, gossip := m.(*message.Status)
		vc, asks := m.(*message.ViewChange)
		switch {
		case w.now < 2*second && asks:
			forgotten = vc
			return true
		case w.now < 2*second:
			_, proposal := m.(*message.PrePrepare)
			return w.now > second && to == 3 && !gossip && !proposal
		case w.now < 5*second || w.now >= p.End:
			return false
		case asks && from == 2:
			lagging = vc
		}
		return !gossip && (to == 2 || w.now > 5*second+second/10)
	}
	w.at(6*second, func() {
		if _, err := w.open(forgotten, w.hosts[2].core.Epoch()); err == nil && w.latestEpoch() > 0 {
			w.check.fail("I21", "a view change of an earlier epoch and incarnation is valid")
		}
		l := w.hosts[1].liar
		own := l.forge(lagging, func(_ *Liar, m *message.ViewChange) { m.Replica = 1 })
		set := []*message.ViewChange{own, lagging, forgotten}
		d := decide(p, set)
		for _, m := range []message.Message{l.NewView(1, set, d.digest()), own, forgotten} {
			w.deliver(1, w.hosts[2], l.h.core.EpochStart(), m)
		}
		w.after(10*tick, func() {
			if w.hosts[2].core.View() == 1 {
				w.check.fail("I9", "replica 2 is in a view that has lost batch %d", len(w.check.history.entries))
			}
		})
	})
	w.run()
	if len(w.check.violations) > 0 {
		t.Error(w.check.violations)
	}
	if w.cover["replicas rejoined"] != 1 {
		t.Errorf("replica 3 did not rejoin exactly once:\n%s", w.cover)
	}
}

// TestALiarCannotEndTheEpochWhileANewReplicaWaitsForIt has a liar claim a certificate, which a new replica
// then waits for, and ask to rejoin. If the new replica became a learner, the liar could stop the cluster by
// falling silent.
func TestALiarCannotEndTheEpochWhileANewReplicaWaitsForIt(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	judge(t, Run(10901, Options{Edit: func(p *Plan) {
		p.Fresh, p.Liars = true, []LiarPlan{{Replica: 0, Behaviours: []string{replaysVotes, "B36 false status"}}}
	}}))
}

// TestARemovedReplicaThatCrashesBeforeItsEpochDoesNotStartAgain crashes a replica after it has written the
// epoch that removes it to disk, but before it has entered that epoch.
func TestARemovedReplicaThatCrashesBeforeItsEpochDoesNotStartAgain(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for seed := range uint64(20) { // Not every run gets as far as a removal.
		p := draw(11248)
		p.Seed = seed
		w := newWorld(p, &Options{})
		crashes := crashBeforeRemoval(w)
		r := w.runAndReport(11248)
		judge(t, r)
		if *crashes == 0 {
			continue
		}
		if r.Coverage["replicas removed"] != 1 || r.Coverage["starts of a removed replica"] != 1 {
			t.Errorf("schedule %d: want one replica that is removed, and refuses to start:\n%s", seed, r.Coverage)
		}
		return
	}
	t.Error("no replica was removed")
}

// crashBeforeRemoval crashes a replica when its core is about to learn that the record of its removal is durable.
func crashBeforeRemoval(w *world) (crashes *int) {
	crashes = new(int)
	var arm func()
	arm = func() { // Each start creates a new loop, so install the filter at every tick.
		for _, h := range w.hosts {
			if h.loop == nil || h.disk == nil {
				continue
			}
			h.loop.Filter = func(in *consensus.Input) bool {
				pass := h.checkInput(in)
				if m := w.check.replicas[h.id].durableState.epoch; !h.down && removes(m, h.id) && h.core.Epoch() < m.Number() {
					*crashes++
					h.crash()
					return false
				}
				return pass
			}
		}
		w.after(tick, arm)
	}
	w.at(0, arm)
	return crashes
}

// TestARemovedReplicaDoesNotStartAgain restores power to a replica whose disk holds the epoch that removes it.
func TestARemovedReplicaDoesNotStartAgain(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) { // Not every run gets as far as a removal.
		p := draw(seed)
		plain(p)
		p.Durable, p.Limits.Signed, p.Members = true, true, MembersPlan{Changes: maxChanges, Spare: true}
		w := newWorld(p, &Options{})
		w.at(p.End-tick, func() {
			for _, h := range w.hosts[:p.N] {
				if h.gone {
					h.disk.powerFails()
					h.gone = false
					h.restart()
					if !h.down {
						t.Errorf("seed %d: the removed replica %d started again", seed, h.id)
					}
				}
			}
		})
		w.run()
		if len(w.check.violations) > 0 {
			t.Fatalf("seed %d: %v", seed, w.check.violations)
		}
		if w.cover["starts of a removed replica"] > 0 {
			return
		}
	}
	t.Error("no replica was removed")
}

// TestAQueryMayBeAnsweredInTheNextEpoch has a voter accept a query for committed batches. Before its executor
// answers, the voter enters an epoch whose first state it does not have.
func TestAQueryMayBeAnsweredInTheNextEpoch(t *testing.T) {
	t.Parallel()
	w := changing(func(p *Plan) {
		p.Faults = []Fault{
			{Kind: Crash, Nodes: []int{3}, Until: tick}, // It crashes before its first vote, so it passes as new.
			{Kind: Cut, Nodes: []int{3}, At: oneSecond / 2, Until: 3 * oneSecond},
		}
		p.Clients[0].Pause, p.HistoryKB = tick, 16<<10 // The replica must be able to fetch the first batch.
	}, newInterval)
	w.at(2*oneSecond, func() {
		h := w.hosts[3]
		h.stepDue = true // This holds the executor back.
		h.accept(0, &message.FetchCommitted{From: 1, To: 2})
		h.learnEpoch(w.hosts[0].core.EpochStart())
		w.after(tick, h.resume)
	})
	wantNoViolation(t, w)
	wantCovered(t, w, "queries answered in the next epoch")
}
