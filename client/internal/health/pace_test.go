package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol"
)

// ownAccount examines n voters, of which only replica 0 has answered, once change has edited its answer.
func ownAccount(t *testing.T, n int, executed uint64, change func(*Claim)) *Cluster {
	t.Helper()
	const normal = pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL
	id := crypto.ClusterID{1}
	known, err := membership.FromReplicas(id, slices.Repeat([]membership.Replica{{Addr: "a:1"}}, n))
	if err != nil {
		t.Fatal(err)
	}

	x := &Claim{
		ClusterId: id[:], Status: normal, Replicas: uint32(n), LastExecuted: executed,
		MaxRulesVersion: protocol.PreviousRules,
	}
	for peer := range uint32(n) { // The replica lists itself, so that the peers can be found by index.
		x.Peers = append(x.Peers, &pbftv1.PeerInfo{Index: peer, Connected: true, Status: normal, LastExecuted: executed})
	}
	change(x)
	return Examine(&clusterview.View{Known: known}, []Replica{{Claim: x}})
}

// obstacles returns the problems that keep replica 0 from being restarted, and the warnings.
func obstacles(c *Cluster, pace *Pace, after time.Duration) (problems, warnings string) {
	own := &c.Replicas[0]
	for _, p := range c.OwnProblems(own, pace.Goal(time.Time{}.Add(after), c, own)) {
		if p.Warning {
			warnings += p.Text
		} else {
			problems += p.Text
		}
	}
	return problems, warnings
}

func TestARestartWaitsForAPeerOnlyIfItStaysBehind(t *testing.T) {
	// The cluster executes a batch in each millisecond. The functions below get that time, which is also its progress.
	const start = 100_000
	trails := func(ms uint64) func(uint64, *Claim) {
		return func(now uint64, x *Claim) { x.Peers[3].LastExecuted = now - ms }
	}

	for name, test := range map[string]struct {
		round  uint64
		report func(now uint64, x *Claim)
		want   uint64 // want is the time after which the restart is allowed, or 0 if it never is.
	}{
		"a distant peer":                   {250, trails(2000), 2000},
		"rounds that exceed the allowance": {5000, trails(400), 5000},
		"a peer that never gets closer":    {250, trails(4000), 0},
		"a state transfer":                 {250, func(_ uint64, x *Claim) { x.Peers[3].LastExecuted = 7 }, 0},
		"a replay that gains on the others": {250, func(now uint64, x *Claim) {
			x.Peers[3].LastExecuted = min(now, 2*now-start-10_000)
		}, 7500},
		"a liar far ahead": {250, func(now uint64, x *Claim) {
			x.Peers[1].LastExecuted = 1 << 60
			x.Peers[3].LastExecuted = now - 250
		}, 250},
		"a laggard beside a replica that has just started": {250, func(now uint64, x *Claim) {
			x.Peers[3].LastExecuted = 50
			if now == start {
				x.Status = pbftv1.ReplicaStatus_REPLICA_STATUS_STARTING
				x.LastExecuted = 7
				x.Peers = nil
			}
		}, 0},
	} {
		for _, n := range []int{4, 7} {
			pace := Pace{Allowance: 2500 * time.Millisecond}
			got := uint64(0)
			for ms := uint64(0); ms < 30_000; ms += test.round {
				c := ownAccount(t, n, start+ms, func(x *Claim) { test.report(start+ms, x) })
				if problems, _ := obstacles(c, &pace, time.Duration(ms)*time.Millisecond); problems == "" {
					got = max(ms, 1)
					break
				}
			}
			if got != test.want {
				t.Errorf("%s, with %d replicas: the restart is allowed after %d ms, want %d", name, n, got, test.want)
			}
		}
	}
}

func TestARestartIsRefusedIfLowDisksWouldThenStopTheWrites(t *testing.T) {
	for _, test := range []struct {
		n                int
		low              []uint32
		problem, warning string
	}{
		{n: 4, low: []uint32{3}, problem: "is needed for writes"},
		{n: 4, low: []uint32{2, 3}, problem: "is needed for writes"},
		{n: 4, low: []uint32{0}, warning: "is low on disk space"},
		{n: 4, low: []uint32{0, 3}, warning: "refuses new writes"},
		{n: 7, low: []uint32{3}, warning: "has heard that disk space is low"},
		{n: 7, low: []uint32{2, 3}, problem: "is needed for writes"},
		{n: 7, low: []uint32{0, 3}, warning: "is low on disk space"},
	} {
		c := ownAccount(t, test.n, 10, func(x *Claim) {
			x.LowDisks = test.low
			x.WritesRefused = len(test.low) > test.n/3
			if test.low[0] == 0 {
				x.StatusReason = "the disk of replica 0 is low"
			}
		})

		name := fmt.Sprintf("with the low disks %v of %d", test.low, test.n)
		problems, warnings := obstacles(c, &Pace{}, 0)
		wantOnly(t, name+", the problems", problems, test.problem)
		wantOnly(t, name+", the warnings", warnings, test.warning)
	}
}

func TestALowDiskHidesNoOtherTroubleOfItsReplica(t *testing.T) {
	for want, change := range map[string]func(*Claim){
		"is catching up":        func(x *Claim) { x.LastExecuted = 3 },
		"is fetching the state": func(x *Claim) { x.Installing = 8 },
		"is not ready":          func(x *Claim) { x.Stalled = true },
		"has halted":            func(x *Claim) { x.Status = pbftv1.ReplicaStatus_REPLICA_STATUS_HALTED },
	} {
		c := ownAccount(t, 4, 10, func(x *Claim) {
			x.LowDisks = []uint32{0}
			x.StatusReason = "a reason"
			change(x)
		})
		problems, _ := obstacles(c, &Pace{}, 0)
		wantOnly(t, "the problems", problems, want)
	}
}

// wantOnly fails unless got contains want, or both are empty.
func wantOnly(t *testing.T, what, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || (got == "") != (want == "") {
		t.Errorf("%s are %q, want %q", what, got, want)
	}
}
