//go:build !quick

package replicatest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// A chargedCluster has 1 MiB of state. Under version 8 of the rules, north uses most of it, within its quota.
type chargedCluster struct {
	*Cluster
	ctx context.Context
}

const (
	northQuota = 1000 << 10
	sessions   = 1000
	ballast    = 900 << 10

	// The sessions have keys of ten bytes, and empty values.
	northBytes = sessions*(8+10+16+10) + 8 + len("north/ballast") + ballast
	indexBytes = sessions * (96 + 10)
)

func expiringPut(key string) kvop.Op {
	return kvop.Op{Verb: kvop.Put, Key: []byte(key), TTL: 24 * time.Hour}
}

func session(i int) string { return fmt.Sprintf("north/%04d", i) }

func startCharged(t *testing.T) *chargedCluster {
	cluster := StartApp(t, kv.New, Options{Keys: true, Settings: map[string]string{
		"state_machine": "kv", "rules_version": "8", "max_state_bytes": "1 MiB", "ckpt_interval": "8",
	}})
	c := &chargedCluster{Cluster: cluster, ctx: t.Context()}
	c.Client("north")
	c.Client("south")
	c.SetSpace(statemachine.Space{Prefix: "north/", Writers: []string{"north"}, Quota: northQuota})
	c.SetSpace(statemachine.Space{Prefix: "south/", Writers: []string{"south"}, Quota: 1 << 10})

	c.want("north", kvop.Op{Verb: kvop.Put, Key: []byte("north/ballast"), Value: bytes.Repeat([]byte("x"), ballast)}, "OK")
	for first := 0; first < sessions; first += kvop.MaxSteps {
		op := kvop.Op{Verb: kvop.Atomic}
		for i := range kvop.MaxSteps {
			op.Steps = append(op.Steps, expiringPut(session(first+i)))
		}
		c.want("north", op, "OK")
	}
	return c
}

func (c *chargedCluster) want(name string, op kvop.Op, part string) {
	c.t.Helper()
	r, err := c.Client(name).Submit(c.ctx, op.Encode())
	if errors.As(err, new(*pbftclient.ApplicationError)) { // The caller may want a refusal.
		err = nil
	}
	if err != nil || !strings.Contains(string(r.Value), part) {
		c.t.Fatalf("%.100s gave %.200s and the error %v, want %s", op.Encode(), r.Value, err, part)
	}
}

// planRaise returns the plan that raises the rules to version 9, together with other values.
func (c *chargedCluster) planRaise(others ...config.Value) *pbftclient.Plan {
	values := append(others, config.Value{Name: rules.RulesVersionName, Value: "9"})
	plan, err := c.AdminClient().PlanEdit(c.ctx, pbftclient.SetValues(values...), false)
	check(c.t, err)
	return plan
}

// checkUsage makes one replica restart and another fetch the state, and checks what all of them then charge north.
func (c *chargedCluster) checkUsage(want int) {
	c.t.Helper()
	c.RestartAll()
	c.StopReplica(1)
	check(c.t, os.RemoveAll(c.DataDir(1)))
	for range 20 {
		c.want("north", expiringPut(session(0)), "OK")
	}
	c.Restart(1)
	c.WaitReady(1)
	time.Sleep(time.Minute)

	spaces, err := c.AdminClient().Spaces(c.ctx)
	if err != nil || spaces[0].Used != want {
		c.t.Fatalf("the spaces are %+v (error %v), and north should use %d bytes", spaces, err, want)
	}
	for i := range c.Config.Nodes {
		if used := c.Status(i).GetStateUsage().GetUsed(); used != uint64(want) {
			c.t.Fatalf("the state of replica %d uses %d bytes, want %d", i, used, want)
		}
	}
}

// restore replaces the cluster with one that continues from a backup, under the given version of the rules.
func (c *chargedCluster) restore(backup []byte, from *config.Config, version uint64) {
	c.t.Helper()
	c.Stop()

	next := *c.Config
	next.ClusterID[0]++
	next.Epoch = 1
	next.RulesVersion = version
	next.Sealed = nil
	next.DataDir = c.t.TempDir()
	done, err := replica.Restore(replica.RestoreOptions{
		Backup: bytes.NewReader(backup), From: from, Config: &next, KeyFiles: maps.Collect(slices.All(c.Keys)),
	})
	check(c.t, err)

	for _, r := range done.Replicas {
		next.Sealed = append(next.Sealed, r.Vote)
	}
	c.Config = &next
	c.clients = nil
	c.RestartAll()
}

// checkFull checks that nobody can add a key under version 9, until north has deleted its ballast.
func (c *chargedCluster) checkFull() {
	c.t.Helper()
	c.checkUsage(northBytes + indexBytes)
	c.want("north", expiringPut("north/new"), "quota")
	c.want("south", expiringPut("south/lock"), "the state is full")

	c.want("north", kvop.Op{Verb: kvop.Delete, Key: []byte("north/ballast")}, "OK")
	c.want("north", expiringPut("north/new"), "OK")
	c.want("south", expiringPut("south/lock"), "OK")
}

func TestThePlanOfARaiseNamesWhatItWouldFill(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := startCharged(t)
		warnings := func(others ...config.Value) string { return strings.Join(c.planRaise(others...).Changes, "\n") }
		used := fmt.Sprint(northBytes + indexBytes)

		got := warnings()
		named := strings.Contains(got, `space "north/" will be full`) && !strings.Contains(got, "south/")
		if !named || !strings.Contains(got, "whole state will be full") || strings.Count(got, used) != 2 {
			t.Errorf("with %s bytes in north's space, the plan says:\n%s", used, got)
		}

		got = warnings(config.Value{Name: "max_state_bytes", Value: "2 MiB"})
		if !strings.Contains(got, "north/") || strings.Contains(got, "whole state") {
			t.Errorf("with a higher limit, the plan says:\n%s", got)
		}

		c.want("north", kvop.Op{Verb: kvop.Delete, Key: []byte("north/ballast")}, "OK")
		time.Sleep(time.Second)
		if got := warnings(); strings.Contains(got, "warning") {
			t.Errorf("with room to spare, the plan says:\n%s", got)
		}
	})
}

func TestTheChargeForExpirySurvivesRestartsTransfersAndRestoresAroundTheRaise(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		c := startCharged(t)
		c.checkUsage(northBytes)
		founded := c.Config
		before := c.Backup(0)

		effect, err := c.AdminClient().Apply(c.ctx, c.planRaise())
		check(t, err)
		check(t, c.AdminClient().AwaitEpoch(c.ctx, effect.Epoch))
		after := c.Backup(0)
		c.checkFull()
		c.CheckDeterminism()

		c.restore(before, founded, 8)
		c.checkUsage(northBytes)
		c.want("south", expiringPut("south/lock"), "OK")

		for _, backup := range [][]byte{before, after} {
			c.restore(backup, founded, 9)
			c.checkFull()
		}
	})
}
