//go:build !quick

package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// start returns a cluster with keys in which the steps in opening have been executed.
func start(t *testing.T, newApp func() statemachine.StateMachine) (context.Context, *replicatest.Cluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	cluster := replicatest.StartApp(t, newApp, replicatest.Options{Keys: true})
	for _, s := range opening {
		expect(ctx, t, cluster.Client(s.bank).Submit, s.op, s.want)
	}
	return ctx, cluster
}

type call func(context.Context, []byte) (pbftclient.Result, error)

func expect(ctx context.Context, t *testing.T, do call, op, want string) {
	t.Helper()
	result, err := do(ctx, []byte(op))
	if _, refused := errors.AsType[*pbftclient.ApplicationError](err); refused && strings.HasPrefix(want, "ERROR") {
		err = nil
	}
	if err != nil || !strings.HasPrefix(string(result.Value), want) {
		t.Fatalf("%s: got %q and error %v, want %q", op, result.Value, err, want)
	}
}

func TestTheFeedShowsAHoldExpireInAnIdleCluster(t *testing.T) {
	ctx, cluster := start(t, newLedger)
	north, south := cluster.Client("north"), cluster.Client("south")
	expect(ctx, t, north.Submit, "transfer north/anna south/bert 1000", "ERROR")
	expect(ctx, t, north.Submit, "transfer north/anna south/bert 100", "OK")
	expect(ctx, t, north.Submit, "hold north/anna south/bert 200 50ms", "north/anna/1")

	var feed []string
	for event, err := range south.FollowEvents(ctx, pbftclient.Position{}) {
		if err != nil {
			t.Fatal(err)
		}
		feed = append(feed, event.Topic+" "+string(event.Data))
		if event.Topic == "expiry" {
			break
		}
	}
	want := []string{
		"deposit north/anna 1000", "transfer north/anna south/bert 100", "hold north/anna/1 south/bert 200",
		"expiry north/anna/1",
	}
	if !slices.Equal(feed, want) {
		t.Errorf("the feed is %q, want %q", feed, want)
	}
	expect(ctx, t, north.Read, "balance north/anna", "899, of which 0 reserved")
	expect(ctx, t, south.Read, "balance north/anna", `ERROR account "north/anna" does not belong to "south"`)
	cluster.CheckDeterminism()
}

func TestAPaymentThatIsSentAsAReadIsRefused(t *testing.T) {
	ctx, cluster := start(t, newLedger)
	north := cluster.Client("north")
	if _, err := north.Read(ctx, []byte("transfer north/anna south/bert 100")); !errors.Is(err, pbftclient.ErrNotARead) {
		t.Errorf("got %v, want ErrNotARead", err)
	}

	expect(ctx, t, north.Read, "balance north/anna", "1000,")
	cluster.CheckDeterminism()
}

// firstRelease stands for the program as it was before version 1 existed.
type firstRelease struct{ Ledger }

func (firstRelease) MaxVersion() uint64 { return 0 }

func TestTheFeeIsRolledOutWhilePaymentsContinue(t *testing.T) {
	ctx, cluster := start(t, func() statemachine.StateMachine { return firstRelease{} })
	north := cluster.Client("north")
	const pay = "transfer north/anna south/bert 100"
	for i := range 4 {
		cluster.StopReplica(i)
		expect(ctx, t, north.Submit, pay, "OK")
		cluster.Upgrade(i, newLedger)
	}
	expect(ctx, t, north.Read, "balance north/anna", "600,") // The new program alone changes nothing.
	cluster.SetAppVersion(1)
	expect(ctx, t, north.Submit, pay, "OK")
	expect(ctx, t, north.Read, "balance north/anna", "499,")
	cluster.CheckDeterminism()
}

func TestTheCheckOfDeterminismPassesACheckpointThatCoversEvents(t *testing.T) {
	ctx, cluster := start(t, newLedger)
	north := cluster.Client("north")
	for range 140 {
		expect(ctx, t, north.Submit, "transfer north/anna south/bert 1", "OK")
	}
	cluster.CheckDeterminism()
}
