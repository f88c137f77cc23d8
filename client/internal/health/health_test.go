package health

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol"
)

// fourReplicas examines a healthy cluster, once change has edited the answers. Each replica lists itself as a peer, so
// that the peers can be found by index.
func fourReplicas(t *testing.T, change func(r []Replica)) *Cluster {
	t.Helper()
	id := crypto.ClusterID{1}
	known, err := membership.FromReplicas(id, slices.Repeat([]membership.Replica{{Addr: "a:1"}}, 4))
	if err != nil {
		t.Fatal(err)
	}
	replicas := make([]Replica, 4)
	for i := range replicas {
		x := &Claim{
			Index: uint32(i), ClusterId: id[:], Status: pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL,
			View: 5, Primary: 1, LastExecuted: 10, Checkpoint: &pbftv1.CheckpointInfo{N: 8, Digest: []byte{1}},
			MaxRulesVersion: protocol.PreviousRules,
		}
		for peer := range uint32(4) {
			x.Peers = append(x.Peers, &pbftv1.PeerInfo{Index: peer, Connected: true})
		}
		replicas[i] = Replica{Index: i, Addr: "a:1", Claim: x, Adrift: true}
	}
	change(replicas)
	return Examine(&clusterview.View{Known: known}, replicas)
}

// kinds lists the problems as "replica:kind", with a question mark after each warning.
func kinds(c *Cluster) string {
	var all []string
	for _, p := range c.Problems() {
		all = append(all, fmt.Sprintf("%d:%s%s", p.Replica, p.Kind, map[bool]string{true: "?"}[p.Warning]))
	}
	return strings.Join(all, " ")
}

func TestOneReplicaCanSpoilOnlyItsOwnStatus(t *testing.T) {
	const halted = pbftv1.ReplicaStatus_REPLICA_STATUS_HALTED
	long := "a\x1b[2J\nreplica 0 is faulty" + strings.Repeat("x", 1e5)
	for _, test := range []struct {
		want string
		lie  func(*Claim)
	}{
		{"", func(x *Claim) { x.Peers[3].Equivocations, x.Peers[0].Index = 1, 1<<31 }},
		{"3:other_view", func(x *Claim) { x.View, x.Primary, x.LastExecuted = 99, 3, 1<<60 }},
		{"3:other_view", func(x *Claim) { x.Primary = 3 }},
		{"3:other_epoch", func(x *Claim) { x.Epoch = 1 }},
		{"3:misconfigured", func(x *Claim) { x.Index = 0 }},
		{"3:misconfigured", func(x *Claim) { x.ClusterId = []byte(long) }},
		{"3:halted", func(x *Claim) { x.Status, x.StatusReason = halted, long }},
		{"3:not_ready", func(x *Claim) { x.StatusReason = long }},
		{"3:not_ready", func(x *Claim) { x.Status = 99 }},
		{"3:fetching", func(x *Claim) { x.Installing = 8 }},
		{"3:disconnected", func(x *Claim) { x.Peers[0].Connected = false }},
		{"3:behind", func(x *Claim) { x.LastExecuted = 0 }},
		{"3:ahead", func(x *Claim) { x.LastExecuted = 1<<64 - 1 }},
		{"3:diverged", func(x *Claim) { x.Checkpoint.Digest = []byte{2} }},
		{"-1:mixed_versions? 3:too_old?", func(x *Claim) { x.MaxRulesVersion = 8 }},
		{"3:too_old?", func(x *Claim) { x.LowDisks = []uint32{0, 1} }},
		{"3:accuses?", func(x *Claim) { x.Peers[0].Equivocations, x.Peers[1].Equivocations = 1, 1 }},
	} {
		c := fourReplicas(t, func(r []Replica) { test.lie(r[3].Claim) })
		if *c.Position != (Position{View: 5, Primary: 1}) || c.Executed() != 10 {
			t.Errorf("%s: got %+v and batch %d, want the correct replicas' figures", test.want, c.Position, c.Executed())
		}
		if got := kinds(c); got != test.want {
			t.Errorf("the problems are %q, want %q", got, test.want)
		}
		for _, p := range c.Problems() {
			if strings.ContainsAny(p.String(), "\n\x1b") || len(p.String()) > 1000 || strings.Contains(p.Text, "faulty") {
				t.Errorf("got %.2000q, want a short, printable line with the replica's words only in the quotation", p)
			}
		}
	}
}

func TestWhatSeveralReplicasSayIsHeldAgainstTheRightOne(t *testing.T) {
	down := func(r *Replica) { r.Claim, r.Err = nil, errors.New("down") }
	for _, test := range []struct {
		name, want string
		change     func(r []Replica)
	}{
		{"f+1 reporters of an equivocation", "3:equivocation?", func(r []Replica) {
			r[0].Claim.Peers[3].Equivocations, r[1].Claim.Peers[3].Equivocations = 1, 1
		}},
		{"an equivocator that has stopped", "3:unreachable 3:equivocation?", func(r []Replica) {
			r[0].Claim.Peers[3].Equivocations, r[1].Claim.Peers[3].Equivocations = 1, 1
			down(&r[3])
		}},
		{"a liar that hangs up on its peers", "3:disconnected", func(r []Replica) {
			for i := range 3 {
				r[i].Claim.Peers[3].Connected = false
			}
		}},
		{"a liar that sides with a replica that lags", "-1:no_primary", func(r []Replica) {
			r[0].Claim.View, r[3].Claim.View = 1, 1
		}},
		{"two halves with different states", "0:diverged 1:diverged 2:diverged 3:diverged", func(r []Replica) {
			r[2].Claim.Checkpoint.Digest, r[3].Claim.Checkpoint.Digest = []byte{2}, []byte{2}
		}},
		{"another checkpoint", "", func(r []Replica) {
			r[3].Claim.Checkpoint = &pbftv1.CheckpointInfo{N: 16, Digest: []byte{2}}
		}},
		{"a stranger is no part of a quorum", "-1:no_quorum 2:misconfigured 3:unreachable", func(r []Replica) {
			r[2].Claim.ClusterId = nil
			down(&r[3])
		}},
		{"a lag that did not last", "", func(r []Replica) { r[3].Claim.LastExecuted, r[3].Adrift = 0, false }},
		{"answers that are still to come", "", func(r []Replica) { r[2].Claim, r[3].Claim = nil, nil }},
	} {
		if got := kinds(fourReplicas(t, test.change)); got != test.want {
			t.Errorf("%s: the problems are %q, want %q", test.name, got, test.want)
		}
	}
}

func TestOnlyAGapThatOutlastsAPauseCounts(t *testing.T) {
	for _, test := range []struct {
		before, after Progress
		want          bool
	}{
		{Progress{90, 100}, Progress{100, 200}, false},
		{Progress{90, 100}, Progress{99, 100}, true},
		{Progress{5000, 100}, Progress{9000, 5000}, false},
		{Progress{5000, 100}, Progress{5000, 200}, true},
	} {
		if got := Adrift(test.before, test.after); got != test.want {
			t.Errorf("Adrift(%+v, %+v) = %v, want %v", test.before, test.after, got, test.want)
		}
	}
}

func TestConflictingProofsAreReportedEvenWithAQuorum(t *testing.T) {
	c := fourReplicas(t, func([]Replica) {})
	c.view.Unconfirmed = membership.ErrConflict
	if got := kinds(c); got != "-1:unconfirmed" {
		t.Errorf("the problems are %q, want the members reported as unconfirmed", got)
	}
}

func TestTheManualListsEveryKindOfProblem(t *testing.T) {
	source, err1 := os.ReadFile("conditions.go")
	more, err3 := os.ReadFile("waits.go")
	source = append(source, more...)
	manual, err2 := os.ReadFile("../../../docs/reference/scripting.md")
	found := regexp.MustCompile(`(?:problem\(|warning\(|Kind: )"(\w+)"`).FindAllSubmatch(source, -1)
	if err := errors.Join(err1, err2, err3); err != nil || len(found) == 0 {
		t.Fatalf("found %d kinds, with the error %v", len(found), err)
	}
	for _, match := range found {
		if !strings.Contains(string(manual), "`"+string(match[1])+"`") {
			t.Errorf("docs/reference/scripting.md does not list the kind %s", match[1])
		}
	}
}

func TestSilentReplicasAreDescribedInThePlural(t *testing.T) {
	c := fourReplicas(t, func(r []Replica) {
		for _, i := range []int{2, 3} {
			r[i].Claim = nil
			r[i].Err = errors.New("no answer")
		}
	})

	const want = "replicas 2 and 3 do not answer, but are connected to replicas 0 and 1, so they may be stuck"
	if got := fmt.Sprint(c.Distinct()); !strings.Contains(got, want) {
		t.Errorf("the problems are %s, want %q among them", got, want)
	}
}

func TestASplitBetweenSitesSaysWhoHasLostWhom(t *testing.T) {
	c := fourReplicas(t, func(r []Replica) {
		for i := range r {
			r[i].Claim.StatusReason = "it has executed nothing"
			for j, peer := range r[i].Claim.GetPeers() {
				peer.Connected = i/2 == j/2
			}
		}
		r[2].Claim.Status = pbftv1.ReplicaStatus_REPLICA_STATUS_STARTING
		r[3].Claim.Status = pbftv1.ReplicaStatus_REPLICA_STATUS_CHANGING
	})

	got := fmt.Sprint(c.Distinct())
	for _, want := range []string{
		"each of replicas 0 and 1 has no link to replicas 2 and 3",
		"each of replicas 2 and 3 has no link to replicas 0 and 1",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the problems are %s, want %q among them", got, want)
		}
	}
}
