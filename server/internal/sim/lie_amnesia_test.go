package sim

import (
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// liesC lists the behaviours that lose data.
var liesC = []lieTest{
	{"B34 data lost, restarts empty", []string{"lie: B34 crash", "liars that became learners"}},
	{"B34 data lost, claims to be new", []string{"lie: B34 crash", "event: equivocation"}},
	{"B34 old backup", []string{"lie: B34 old backup", "liars that became learners"}},
	{"B34 old backup, ignores the others", []string{"lie: B34 old backup"}},
	{"B34 lost tail", []string{"lie: B34 lost tail", "liars that became learners"}},
	{"B34 lost tail, ignores the others", []string{"lie: B34 lost tail"}},
}

// forgettingLiars sets up n replicas with disks, f of which repeatedly lose data. The liars start at replica
// 0 or 1, depending on the seed. All other replicas lose power once, but keep their disks.
func forgettingLiars(p *Plan, n int, name string) {
	planLiars(p, n, int(p.Seed%2), name)
	p.Durable = true
	for i := range n {
		if !p.lies(i) {
			p.Faults = append(p.Faults, Fault{Kind: Reboot, At: p.End / 2, Until: p.End/2 + int64(1+i)*tick, Nodes: []int{i}})
		}
	}
}

// TestLiarsC runs each behaviour in liesC with f liars.
func TestLiarsC(t *testing.T) {
	longtest.Slow(t)
	runLies(t, liesC, 12, forgettingLiars)
}

// TestSection5_6_ReplicasThatLostDataRejoin makes a replica lose the end of its log, or restart from an old
// copy of its disk. In most cases it must learn of the loss from its peers, and vote again only in a later
// epoch.
func TestSection5_6_ReplicasThatLostDataRejoin(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for _, kind := range []FaultKind{LostTail, OldBackup} {
		total, runs := Coverage{}, 0
		for seed := uint64(0); seed < 12; seed += longtest.Pick[uint64](4, 1) {
			r := Run(seed, Options{Edit: func(p *Plan) {
				plain(p)
				p.Durable, p.Disk, p.End = true, 2000, 3_000_000
				p.Faults = []Fault{
					{Kind: kind, At: 1_500_000, Until: 1_600_000, Nodes: []int{2}, Amount: lossAmount(kind, seed)},
					{Kind: Reboot, At: 2_000_000, Until: 2_050_000, Nodes: []int{2}},
				}
			}})
			if len(r.Violations) > 0 {
				t.Error(r)
			}
			total.Add(r.Coverage)
			// A replica halts if its saved state is newer than what is left of its log. Such runs do not count.
			if r.Coverage["halts because of a disk error"] == 0 {
				runs++
			}
		}
		if k := total["replicas rejoined"]; k == 0 || 2*k < runs {
			t.Errorf("%s: there were %d rejoins in %d runs, want at least half as many\n%s", kind, k, runs, total)
		}
	}
}

// lossAmount returns how much a replica loses: a number of writes for LostTail, and microseconds otherwise.
func lossAmount(kind FaultKind, seed uint64) int64 {
	if kind == LostTail {
		return 3 + int64(seed)
	}
	return 100_000 * int64(1+seed)
}
