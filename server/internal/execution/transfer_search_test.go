package execution

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// busy keeps the first three engines of a ring under load. On each tick they execute the given number of batches,
// each with a checkpoint, although some engines lag by a batch or two. The last engine is given the newest
// certificate.
func busy(r *ring, batches int) {
	next := [3]int{21, 21, 21}
	r.meanwhile = func(tick uint64) {
		for i, e := range r.engines[:3] {
			for ; next[i] <= 20+batches*int(tick)-i; next[i]++ {
				x := ringExec(next[i], true)
				x.TimeUS = int64(10_000 * (next[i] - 20) / batches)
				x.Stable = uint64(next[i] - 3)
				e.Execute(x)
				e.finishCheckpoint()
			}
		}
		if e := r.engines[3]; e.transfer != nil && tick%10 == 0 {
			e.Install(r.certificate(uint64(next[2]-1)), four)
		}
	}
}

// Under load, the checkpoint of the newest certificate is gone from all sources before a query for it arrives. A
// single transfer must still be enough.
func TestSection9_ACheckpointNeedNotLiveUntilItIsAskedFor(t *testing.T) {
	longtest.Slow(t)
	for _, delay := range []uint64{1, 5, 20} {
		t.Run(fmt.Sprint(delay, " ticks"), func(t *testing.T) {
			r := newRing(t, 20, 0, puts)
			r.delay = delay
			// A checkpoint lives for three batches, so with a longer delay one batch per tick is enough.
			busy(r, longtest.Pick(max(4/int(delay), 1), 4))
			targets := map[uint64]bool{}
			r.lie = func(_ int, m message.Message) message.Message {
				if q, ok := m.(*message.FetchNodes); ok {
					targets[q.N] = true
				}
				return m
			}
			r.engines[3].Install(r.certificate(20), four)
			r.run(500)
			if r.done == nil || len(targets) != 1 {
				t.Fatalf("installed %+v after fetching the states %v, want a single successful transfer", r.done, targets)
			}
			for _, e := range r.engines[:3] {
				if len(e.leased) > 2 {
					t.Errorf("replica %d keeps %d old checkpoints for one peer", e.cfg.Self, len(e.leased))
				}
			}
		})
	}
}

// Two correct sources retain different states, and a faulty replica claims to have first one and then the other.
func TestSection9_NobodyCanKeepRedirectingATransfer(t *testing.T) {
	r := newRing(t, 20, 0, puts)
	states := []message.State{*r.engines[0].CheckpointState(20)}
	for n := 21; n <= 40; n++ {
		for _, e := range r.engines[:3] {
			e.Execute(ringExec(n, n == 40))
			e.finishCheckpoint()
		}
	}
	states = append(states, *r.engines[0].CheckpointState(40))
	cert := r.certificate(40)
	for _, i := range []int{0, 1} { // Engine 0 keeps only the state at 20, and engine 1 only the state at 40.
		e := r.engines[i]
		e.checkpoints = e.checkpoints[i : i+1]
	}
	var begun []uint64
	turns := 0
	r.lie = func(from int, m message.Message) message.Message {
		if q, ok := m.(*message.FetchNodes); ok && (len(begun) == 0 || begun[len(begun)-1] != q.N) {
			begun = append(begun, q.N)
		}
		if from == 2 {
			turns++
			return &message.Manifest{State: states[turns%2]}
		}
		return m
	}
	r.engines[3].Install(cert, four)
	r.run(30 * answerTicks)
	if r.done == nil || len(begun) > 4 {
		t.Fatalf("installed %+v after %d changes of offer and the targets %v, want a state after at most 4 targets",
			r.done, turns, begun)
	}
}

// One source is enough for a certified state, because the others may have lost theirs.
func TestSection9_OneSourceIsEnoughForACertifiedState(t *testing.T) {
	r := newRing(t, 20, 5, puts)
	r.lie = silent(0, 2)
	r.engines[3].Install(r.certificate(20), four)
	r.run(10 * answerTicks)
	if r.done == nil {
		t.Fatal("no state was installed")
	}
	r.same(21, puts)
}

// A state that no certificate proves must be offered by f+1 sources.
func TestSection9_FLiarsCannotChooseTheTargetState(t *testing.T) {
	r := newRing(t, 20, 5, puts)
	e := r.engines[3]
	e.Install(r.certificate(20), four)
	false19 := *r.engines[0].CheckpointState(20)
	false19.N, false19.AppRoot = 19, crypto.Digest{7}
	for range 5 {
		e.Receive(0, &message.Manifest{State: false19}, r.post(3))
	}
	if e.transfer.state != nil {
		t.Fatalf("the state %+v is being fetched although only one source named it", e.transfer.state)
	}
	e.Receive(1, &message.Manifest{State: false19}, r.post(3))
	if e.transfer.state == nil {
		t.Fatal("two sources named a state, but it is not being fetched")
	}
}

// A peer that keeps asking for a checkpoint retains it only for a limited time after it is superseded, and does not
// shorten the time available to other peers.
func TestSection6_5_NobodyKeepsACheckpointForEver(t *testing.T) {
	e := newRing(t, 20, 0, puts).engines[0]
	nobody := func(message.ReplicaID, message.Message) {}
	ask := func(peer message.ReplicaID) {
		e.Serve(peer, &message.FetchNodes{N: 20, Indexes: []uint32{0}, Component: message.Clients}, nobody)
	}
	tick := uint64(0)
	wait := func(peer message.ReplicaID, ticks uint64) {
		for end := tick + ticks; tick < end; tick += leaseTicks / 2 {
			ask(peer)
			e.Tick(tick, nobody)
		}
	}
	wait(1, 2*maxLeaseTicks) // The limit does not apply while there is no newer checkpoint.
	for n := 21; n <= 80; n++ {
		x := ringExec(n, n%20 == 0)
		x.Stable = uint64(n-1) / 20 * 20
		e.Execute(x)
		e.finishCheckpoint()
	}
	wait(2, maxLeaseTicks-leaseTicks)
	if e.CheckpointState(20) == nil {
		t.Fatal("the peer that began fetching later lost the checkpoint too early")
	}
	wait(1, 2*leaseTicks)
	if e.CheckpointState(20) != nil || len(e.leased) > 0 {
		t.Fatalf("the checkpoint was never released; %d old checkpoints are still leased", len(e.leased))
	}
}

// A source that has left the cluster is no longer asked, so it never times out. The transfer must move on regardless.
func TestSection9_TheSourceOfTheDigestsMayLeaveTheCluster(t *testing.T) {
	r := newRing(t, 8, 0, puts)
	e, members := r.engines[3], []int{0, 1, 2, 3}
	r.delay = 1
	r.meanwhile = func(uint64) {
		if x := e.transfer; x.state != nil && len(members) == 4 {
			members = slices.Delete(members, x.leafSource, x.leafSource+1)
			e.Install(r.certificate(8), members)
		}
	}
	e.Install(r.certificate(8), members)
	r.run(2000)
	if r.done == nil || len(members) != 3 {
		t.Fatalf("installed %+v from the members %v, want a state from the three that remain", r.done, members)
	}
}

// False digests of clients are detected only after all digests have arrived. The state must not count as complete at
// that point.
func TestSection9_FalseDigestsOfClientsAreFoundLast(t *testing.T) {
	r, lied := newRing(t, 8, 0, puts), false
	r.lie = func(_ int, m message.Message) message.Message {
		if n, ok := m.(*message.Nodes); ok && n.Component == message.Clients && !lied {
			x := *n
			x.Digests, lied = nil, true
			return &x
		}
		return m
	}
	r.engines[3].Install(r.certificate(8), []int{0, 1, 2, 3})
	r.run(2000)
	if r.done == nil || !lied {
		t.Fatalf("installed %+v and lied is %t, want a state despite the lie", r.done, lied)
	}
	r.same(9, puts)
}
