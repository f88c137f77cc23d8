package sim

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// runFounded runs a calm plan with disks, after edit has changed it. It fails the test if an invariant is violated.
func runFounded(t *testing.T, edit func(*Plan)) *world {
	t.Helper()
	p := draw(1)
	plain(p)
	p.Durable, p.Timeout, p.MaxTimeout, p.SyncInterval, p.Retry, p.End = true, 20, 80, 10, 100_000, 1_500_000
	p.Clients[0] = ClientPlan{Mode: ModeStream, Window: 1, Group: 1, Requests: 40, Pause: 10_000}
	edit(p)

	w := newWorld(p, &Options{})
	w.run()
	if len(w.check.violations) > 0 {
		t.Fatal(w.check.violations)
	}
	return w
}

func TestRebuiltHostsBeginNoSecondHistory(t *testing.T) {
	t.Parallel()
	const rebuiltAt = 800_000
	three := Fault{Kind: Crash, Nodes: []int{0, 1, 2}, At: rebuiltAt, Until: rebuiltAt + tick}
	for name, faults := range map[string][]Fault{
		"the fourth is up":      {three},
		"the fourth is down":    {three, {Kind: Reboot, Nodes: []int{3}, At: rebuiltAt, Until: 1_500_000}},
		"the fourth is late":    {three, {Kind: LateStart, Nodes: []int{3}, Until: rebuiltAt}},
		"the fourth is rebuilt": {three, {Kind: Crash, Nodes: []int{3}, At: rebuiltAt, Until: rebuiltAt + tick}},
	} {
		t.Run(name, func(t *testing.T) {
			w := runFounded(t, func(p *Plan) {
				p.Faults = faults
				p.checkOnlySafety()
			})

			if len(w.check.history.entries) == 0 {
				t.Error("there was no first history")
			}
			for _, h := range w.hosts[:3] {
				if h.votedAfterLoss {
					t.Errorf("replica %d has voted without its data", h.id)
				}
			}
		})
	}
}

func TestAFoundingNeedsAQuorumOfMarks(t *testing.T) {
	t.Parallel()
	for marks, founds := range map[int]bool{2: false, 3: true} {
		t.Run(fmt.Sprint(marks), func(t *testing.T) {
			w := runFounded(t, func(p *Plan) {
				const never = 1 << 40
				for id := range p.N {
					at := int64(never)
					if id < marks {
						at = int64(id+1) * 100_000
					}
					p.Faults = append(p.Faults, Fault{Kind: LateMark, Nodes: []int{id}, At: at, Until: at})
				}
				p.safetyOnly = !founds // Otherwise the fourth must come to vote as well.
			})

			if batches := len(w.check.history.entries); (batches > 0) != founds {
				t.Errorf("%d batches were executed", batches)
			}
		})
	}
}

// Of six replicas, 2 and 3 do not sign the proof of an epoch, and 4 and 5 miss the writes that follow it. Then the
// first four hosts are rebuilt, and get the proof from replica 4. If 2 and 3 took the word of the other empty replicas
// that they are new, they would form a quorum with 4 and 5.
func TestRebuiltHostsBeginNoSecondHistoryInALaterEpoch(t *testing.T) {
	t.Parallel()
	const cutAt, rebuiltAt, backAt = 3 * oneSecond / 2, 2 * oneSecond, 9 * oneSecond
	w := changing(func(p *Plan) {
		p.N, p.Clocks, p.End = 6, make([]ClockPlan, 6), backAt
		p.Faults = []Fault{
			{Kind: Cut, Nodes: []int{4}, At: cutAt, Until: rebuiltAt + tick},
			{Kind: Cut, Nodes: []int{5}, At: cutAt, Until: backAt},
			{Kind: Crash, Nodes: []int{0, 1, 2, 3}, At: rebuiltAt, Until: rebuiltAt + tick},
		}
		p.checkOnlySafety()
	}, newInterval)
	w.net.drop = func(from, _ int, m message.Message) bool {
		_, signs := m.(*message.Checkpoint)
		return signs && (from == 2 || from == 3) && w.now < cutAt
	}

	wantNoViolation(t, w)
	wantCovered(t, w, "epochs entered")
}
