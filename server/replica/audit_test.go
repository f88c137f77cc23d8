package replica_test

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// eggTimer sets a timer of 3 s for each operation, and remembers when the latest one to fire was due.
type eggTimer struct{ fired *atomic.Int64 }

func (a eggTimer) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, timer := range b.Timers {
		a.fired.Store(max(a.fired.Load(), timer.AtUS))
	}
	for range b.Ops {
		r.AddString(fmt.Sprint(statemachine.SetTimer(st, nil, b.TimeUS+3e6)))
	}
}

// The cluster moves from a simulation that starts at 8 o'clock to one that starts at the midnight before.
func TestTimersRecoverAfterTheClocksWereAhead(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for _, version := range []int{2, 3} {
		var fired atomic.Int64
		var first *epochLab
		dir := t.TempDir()
		files, keys := replicatest.MakeKeys(t, 4)
		start := func(t *testing.T) *epochLab {
			var nodes []string
			for _, key := range keys {
				nodes = append(nodes, fmt.Sprintf("port: %d, peer_port: %d%s", testport.Reserve(t), testport.Reserve(t), key))
			}
			l := labOf(t, files, nodes, fmt.Sprintln(shortEpochs+"rules_version:", version))
			first = cmp.Or(first, l)
			l.file.DataDir, l.file.Admins, l.admin, l.settings = dir, first.file.Admins, first.admin, first.settings
			if l == first { // The marks that labOf has made are in another directory.
				l.mark(0, 1, 2, 3)
			}
			l.app = func(int) statemachine.StateMachine { return eggTimer{&fired} }
			l.start(0, 1, 2, 3)
			l.awaitVotes(0, 0, 1, 2, 3)
			return l
		}
		testport.SimulateAt(t, time.Date(2000, 1, 1, 8, 0, 0, 0, time.UTC), func(t *testing.T) {
			start(t).wantAnswer("boil")
		})
		testport.Simulate(t, func(t *testing.T) {
			l, epoch := start(t), uint64(0)
			if version == 2 {
				l.wantTimer(&fired, false, "time_frozen")
				l.change(func(c *config.Config) { c.RulesVersion = 3 })
				epoch++
				l.awaitVotes(epoch, 0, 1, 2, 3)
			}
			l.wantTimer(&fired, true, "time_ahead")
			l.stop(0, 1, 2, 3)
			if err := os.RemoveAll(filepath.Join(dir, "3")); err != nil {
				t.Fatal(err)
			}
			l.start(0, 1, 2, 3)
			l.awaitVotes(epoch+1, 0, 1, 2, 3)
			l.wantTimer(&fired, true, "time_ahead")
		})
	}
}

// wantTimer sets an eggTimer, checks whether it fires on time, and checks the only problem in the status.
func (l *epochLab) wantTimer(fired *atomic.Int64, fires bool, problem string) {
	l.t.Helper()
	l.wantAnswer("boil")
	before := fired.Load()
	hasFired := func() bool { return fired.Load() > before }
	if within(2900*time.Millisecond, hasFired) || within(time.Second, hasFired) != fires {
		l.t.Fatalf("the timer was early, or fired is not %t: %s", fires, l)
	}
	c := l.client()
	defer func() { _ = c.Close() }()
	if s, err := c.Status(l.t.Context()); err != nil || len(s.Problems) != 1 || s.Problems[0].Kind != problem {
		l.t.Fatalf("the status is %+v (%v), want the problem %s", s, err, problem)
	}
}

func TestTheTrailRecordsWhenANewReplicaGetsItsVote(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, shortEpochs+"rules_version: 3\n")
		l.start(0, 1, 2, 3)
		added := l.add()
		l.awaitVotes(2, 0, 1, 2, 3, added)
		c, got := l.client(), ""
		defer func() { _ = c.Close() }()
		for a, err := range c.Audit(t.Context(), 1) {
			if err != nil {
				t.Fatal(err)
			}
			got += fmt.Sprintln(a.Kind, a.Changes[len(a.Changes)-1])
		}
		if want := "change replicas: 4 -> 5\njoin nodes[4].votes: no -> yes\n"; got != want {
			t.Errorf("the acts are %q, want %q", got, want)
		}
	})
}

func TestAPastChangeIsDescribedWhenNoFileHasTheFirstKeys(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, shortEpochs+"rules_version: 3\n")
		first := l.file.Nodes[0].Key
		l.start(0, 1, 2, 3)
		for i := range 3 {
			l.rotateKey(i)
			l.awaitVotes(uint64(i+1), 0, 1, 2, 3)
		}
		c := l.client()
		defer func() { _ = c.Close() }()
		all, err := c.ReviewProposals(t.Context(), true)
		if want := "in place of " + first; err != nil || !strings.Contains(fmt.Sprint(all[0].Changes), want) {
			t.Errorf("got %+v (%v), want the first change to show %s", all, err, want)
		}
	})
}

func TestTheTrailRecordsASealAndARestore(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const base = "durability: disk\nckpt_interval: 4\n"
		dir := t.TempDir()
		files, lines := replicatest.MakeKeys(t, 1)
		extra := base + "cluster_id: " + strings.Repeat("ab", 32) + "\n"
		c := replicatest.StartWith(t, dir, files, lines, extra)
		order(t, c, 0, "a", 1, "x")
		c.Stop()

		extra += "epoch: 1\nrules_version: 3\n"
		next := nextEpoch(t, lines, extra)
		s, err := replica.Seal(replica.SealOptions{Dir: filepath.Join(dir, "0"), Config: next, KeyFile: files[0]})
		if err != nil {
			t.Fatal(err)
		}
		c = replicatest.StartWith(t, next.DataDir, files, lines, extra+"sealed:\n  - "+s.Vote+"\n")

		extra = strings.ReplaceAll(extra, "abab", "cdcd") + "max_clients: 77\n"
		next = nextEpoch(t, lines, extra)
		r, err := replica.Restore(replica.RestoreOptions{
			Backup: bytes.NewReader(c.Backup(0)), From: c.Config, Config: next, KeyFiles: map[int]string{0: files[0]},
			Rollback: time.Now(),
		})
		if err != nil {
			t.Fatal(err)
		}
		c = replicatest.StartWith(t, next.DataDir, files, lines, extra+"sealed:\n  - "+r.Replicas[0].Vote+"\n")
		order(t, c, 0, "a", 2, "y")

		page, err := pbftv1.NewClusterServiceClient(c.Conn(0)).ListActs(t.Context(), &pbftv1.ListActsRequest{After: 1})
		got := ""
		for _, a := range page.GetActs() {
			changes := a.GetChanges()
			if n := len(changes) - 2; n >= 0 && changes[n].GetName() == "rollback" && changes[n+1].GetName() == "floor" {
				changes = changes[:n]
				got += "with a floor, "
			}
			d := changes[len(changes)-1]
			got += fmt.Sprintln(a.GetKind(), a.GetTimeUs() > 0, d.GetName(), d.GetBefore(), d.GetAfter())
		}
		if want := "seal true rules_version 0 3\nwith a floor, restore true max_clients 10000 77\n"; got != want {
			t.Errorf("the acts are %q (%v), want %q", got, err, want)
		}
	})
}
