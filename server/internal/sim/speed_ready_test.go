package sim

import (
	"math"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// runUntil fails every test of speed in which a correct replica becomes unready (L22), so the overloads and the changes
// of primary are covered elsewhere. The tests here try to cause that in a cluster that is otherwise idle.

func TestL22AFaultyReplicaCannotMakeAnIdleReplicaUnready(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		faulty    int
		receivers []int
		watch     bool
	}{
		{faulty: 3, receivers: []int{1, 2}},
		{faulty: 3, receivers: []int{1}, watch: true},
		{faulty: 3, receivers: []int{0}},
		{faulty: 0, receivers: []int{1, 2, 3}},
		{faulty: 0, receivers: []int{1}, watch: true},
	} {
		w := withDefaults(4, 250, func(p *Plan) {
			p.Limits.Signed, p.Clients, p.Liars = true, []ClientPlan{manual}, []LiarPlan{{Replica: tt.faulty}}
		})
		sign := w.keys.groupSigner(w.keys.replica(tt.faulty))
		barrier := request.Rejoin{Replica: tt.faulty, Incarnation: math.MaxUint32, Nonce: 1}
		c := w.clients[0]

		// The same groups are relayed again after they may have been executed.
		w.every(2*oneSecond, 7*oneSecond, func() {
			for _, g := range []request.GroupView{must(barrier.Group(sign)), c.signed(c.name, 1, 1, 8)} {
				for _, to := range tt.receivers {
					w.hosts[tt.faulty].liar.Send(to, &message.Relay{Group: g, Watch: tt.watch})
				}
			}
		})
		w.runUntil(t, 30*oneSecond)

		// Otherwise the test would pass even if every pending request counted as work.
		if to := tt.receivers[0]; to != 0 && !tt.watch && w.hosts[to].core.Info().Pending == 0 {
			t.Errorf("%+v: nothing has stayed pending at replica %d", tt, to)
		}
	}
}

func TestL22AClientCannotMakeAnIdleReplicaUnready(t *testing.T) {
	t.Parallel()
	for _, src := range []consensus.Source{{}, {Alone: true}, {Retry: true}, {Alone: true, Retry: true, JSON: true}} {
		w := withDefaults(4, 250, func(p *Plan) { p.Limits.Signed, p.Clients = true, []ClientPlan{manual} })
		c := w.clients[0]

		// Each replica gets a request of its own: one that overtakes the others, one under an id beyond the grant, and so on.
		w.at(2*oneSecond, func() {
			w.hosts[0].submit(c.signed(c.name, 1, 1<<40, 8), src)
			w.hosts[1].submit(c.signed(c.name, 1, 1, 8), src)
			w.hosts[2].submit(c.beyondQuota(7, 4, 8), src)
			w.hosts[3].submit(c.signed(c.name, 1, 2, 900<<10), src)
		})
		w.runUntil(t, 30*oneSecond)

		if w.hosts[1].engine.LastExecuted() == 0 {
			t.Errorf("%+v: no request was admitted", src)
		}
	}
}

func TestL22MaintenanceMakesNoServingReplicaUnready(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	const at = 3 * oneSecond
	for name, tt := range map[string]struct {
		members MembersPlan
		faults  []Fault
		shows   string
	}{
		"the primary dies":       {faults: []Fault{{Kind: Stop, At: at, Nodes: []int{0}}}, shows: "new view"},
		"the primary hands over": {faults: []Fault{{Kind: Drain, At: at, Until: at + 1, Nodes: []int{0}}}, shows: "new view"},
		"the members change":     {members: MembersPlan{Changes: 8, Spare: true}, shows: "replicas added"},
		"a disk is replaced": {
			faults: []Fault{{Kind: Crash, At: 4 * at, Until: 5 * at, Nodes: []int{2}}}, shows: "replicas rejoined",
		},
		"a history is refilled": {
			faults: []Fault{{Kind: Reboot, At: 4 * at, Until: 5 * at, Nodes: []int{2}}}, shows: "batches refilled",
		},
	} {
		w := withDefaults(4, 50*millisecond, func(p *Plan) {
			p.Limits.Signed, p.Members, p.Faults, p.End = true, tt.members, tt.faults, 40*oneSecond
			p.Durable, p.SegmentBytes, p.SaveBytes, p.HistoryKeep = true, 1<<20, 2<<10, -1
			p.Interval, p.Window, p.Pipeline = 8, 32, 8
			p.Clients = []ClientPlan{steady(ModeStream)}
		})
		w.lossy = true
		w.runUntil(t, 45*oneSecond)
		if w.cover[tt.shows] == 0 {
			t.Errorf("%s: the run has no %q:\n%s", name, tt.shows, w.cover)
		}
	}
}
