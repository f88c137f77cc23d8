package health

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

func TestAnOperatorLearnsWhatTheirReplicaMisses(t *testing.T) {
	const learner = pbftv1.ReplicaStatus_REPLICA_STATUS_LEARNER
	for want, change := range map[string]func(*Claim){
		"": func(*Claim) {},

		"replica 2 has no link to replica 3":     func(x *Claim) { x.Peers[3].Connected = false },
		"replica 2 has no link to replica 1":     func(x *Claim) { x.Peers[1].Index = 9 },
		"replica 2 has not heard from replica 0": func(x *Claim) { x.Peers[0].Status = 0 },
		"replica 1, which reports the status le": func(x *Claim) { x.Peers[1].Status = learner },
		"replica 3, which votes but executes no": func(x *Claim) { x.Peers[3].Stalled = true },
		"while it is stopped, all writes pause":  func(x *Claim) { x.LowDisks = []uint32{0} },
		"replica 2 is too old":                   func(x *Claim) { x.MaxRulesVersion = 8 },
		"replica 2 refuses new writes, because":  func(x *Claim) { x.LowDisks, x.WritesRefused = []uint32{0, 2}, true },
		"its clock is 1h0m0s ahead":              func(x *Claim) { x.ClockAheadS = 3600 },
		"replica 2 is a learner":                 func(x *Claim) { x.Status = learner },
		"replica 2 says that it is not ready":    func(x *Claim) { x.StatusReason = "it is catching up" },
		"replica 2 is in epoch 0 with 5 voters":  func(x *Claim) { x.Replicas = 5 },
		"replica 2 lacks batches": func(x *Claim) {
			x.History = &pbftv1.HistoryStatus{Expected: []*pbftv1.BatchRange{{First: 1, Last: 8}}}
		},
	} {
		c := fourReplicas(t, func(all []Replica) {
			own := all[2].Claim
			own.Replicas = 4
			for _, peer := range own.GetPeers() {
				peer.Status = pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL
			}
			change(own)
		})

		got := c.OwnProblems(&c.Replicas[2], 0)
		if len(got) != min(len(want), 1) || (want != "" && !strings.Contains(got[0].Text, want)) {
			t.Errorf("got the problems %q, want only %q", got, want)
		}
	}
}

func TestOneReplicaCannotMakeUpAnAddress(t *testing.T) {
	for reporters, want := range []string{"", "", "b:2"} {
		c := fourReplicas(t, func(all []Replica) {
			for _, r := range all[:reporters] {
				r.Claim.Peers[3].Address = "b:2"
			}
		})
		if got := c.Dialled(3); got != want {
			t.Errorf("with %d reporters, the address is %q, want %q", reporters, got, want)
		}
	}
}

func TestAnOperatorLearnsOfALinkThatIsMissingBetweenTwoOthers(t *testing.T) {
	for name, tt := range map[string]struct {
		unlinked map[int][]uint32
		want     string
	}{
		"both ends say so":             {map[int][]uint32{1: {3}, 3: {1}}, "replica 1 and replica 3 have no link"},
		"one end is of an old release": {map[int][]uint32{3: {0}}, "replica 0 and replica 3 have no link"},
		"the other end has no vote":    {map[int][]uint32{1: {4, 64, 1 << 31}}, ""},
		"a liar denies its own links":  {map[int][]uint32{1: {1, 2}}, ""},
	} {
		c := fourReplicas(t, func(all []Replica) {
			all[2].Claim.Replicas = 4
			for i, peer := range all[2].Claim.GetPeers() {
				peer.Status = pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL
				peer.Unlinked = tt.unlinked[i]
			}
		})

		got := c.OwnProblems(&c.Replicas[2], 0)
		if len(got) != min(len(tt.want), 1) {
			t.Fatalf("%s: got the problems %q, want only %q", name, got, tt.want)
		}
		if tt.want != "" && (!strings.Contains(got[0].Text, tt.want) || got[0].Warning || got[0].Replica != -1) {
			t.Errorf("%s: got %+v, want a problem that blames neither end: %q", name, got[0], tt.want)
		}
	}
}

func TestMissingLinksAreTolerableExactlyIfAQuorumIsLinkedThroughout(t *testing.T) {
	const others = quorum.Set(1<<9 - 1)
	random := rand.New(rand.NewPCG(1, 2))

	for range 300 {
		var g gaps
		for range random.IntN(8) {
			if a, b := random.IntN(9), random.IntN(9); a != b {
				g[a] = g[a].With(b)
				g[b] = g[b].With(a)
			}
		}

		largest := 0
		for set := range others + 1 {
			if !slices.ContainsFunc(slices.Collect(set.All()), func(i int) bool { return g[i]&set != 0 }) {
				largest = max(largest, set.Len())
			}
		}
		for spare := range 4 {
			if got := g.closedWithout(others, spare); got != (largest >= 9-spare) {
				t.Fatalf("with the gaps %b and %d to spare, got %v, although the most that are linked are %d",
					g[:9], spare, got, largest)
			}
		}
	}
}
