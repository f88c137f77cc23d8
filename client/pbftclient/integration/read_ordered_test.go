//go:build !quick

package integration_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// wantNotARead sends an operation through every call for reads.
func wantNotARead(t *testing.T, k *pbftclient.Client, op string, proves bool) {
	t.Helper()
	errs := map[string]error{}
	_, errs["Read"] = k.Read(deadline(t), []byte(op))
	_, errs["ReadLatest"] = k.ReadLatest(deadline(t), []byte(op))

	s, err := k.Session(k.ID())
	if err != nil {
		t.Fatal(err)
	}
	started := make(chan error, 1)
	s.Start(deadline(t), &pbftclient.Call{Op: []byte(op), Read: true, Done: func(c *pbftclient.Call) { started <- c.Err }})
	errs["Start"] = <-started
	if proves {
		_, _, errs["ReadProved"] = s.ReadProved(deadline(t), []byte(op))
	}

	for call, err := range errs {
		if !errors.Is(err, pbftclient.ErrNotARead) || !errors.As(err, new(*pbftclient.RefusedError)) {
			t.Errorf("%s of %q returned %v, want ErrNotARead", call, op, err)
		}
	}
}

func TestAWriteThatIsSentAsAReadIsRefused(t *testing.T) {
	t.Parallel()
	for _, version := range []int{6, 7} {
		for _, keys := range []bool{false, true} {
			t.Run(fmt.Sprintf("rules %d, keys=%t", version, keys), func(t *testing.T) {
				testport.Simulate(t, func(t *testing.T) {
					c := startTill(t, 0, version, keys)
					k := c.Client("shop")
					wantNotARead(t, k, "pay", keys) // These use the id for reads.
					wantValue(t, k.Submit, "pay", "paid 1")
					wantNotARead(t, k, "pay", keys) // These use the session's own numbers.
					wantValue(t, k.Submit, "pay", "paid 2")
				})
			})
		}
	}
}

func TestTheWritesOfBuiltInApplicationsAreRefusedUnderEarlierRules(t *testing.T) {
	t.Parallel()
	for _, application := range []string{"kv", "log"} {
		testport.Simulate(t, func(t *testing.T) {
			c := replicatest.Start(t, 4, "state_machine: "+application)
			wantNotARead(t, c.Client("shop"), "put k v", false)
			if log := c.Dump(0); len(log) > 0 {
				t.Errorf("%s has executed %v", application, log)
			}
		})
	}
}

// A till counts payments. Its only read needs the time, and says which method has answered it.
type till struct{ strictSince uint64 }

func (till) MaxVersion() uint64         { return 1 }
func (a till) StrictReadsSince() uint64 { return a.strictSince }

func (till) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		if string(op.Data) != "pay" {
			r.AddString("by Apply")
			continue
		}

		paid, _ := st.Get(op.Data)
		st.Put(op.Data, make([]byte, len(paid)+1))
		r.AddString(fmt.Sprint("paid ", len(paid)+1))
	}
}

func (till) Read(op []byte, st statemachine.View, b []byte) ([]byte, bool) {
	_, hasTime := statemachine.TimeOf(st)
	return append(b, "by Read"...), hasTime && string(op) != "pay"
}

func startTill(t *testing.T, strictSince uint64, rulesVersion int, keys bool) *replicatest.Cluster {
	settings := map[string]string{"rules_version": fmt.Sprint(rulesVersion), "app_version": "0"}
	newTill := func() statemachine.StateMachine { return till{strictSince} }
	return replicatest.StartApp(t, newTill, replicatest.Options{Keys: keys, Settings: settings})
}

func wantValue(t *testing.T, call func(context.Context, []byte) (pbftclient.Result, error), op, want string) {
	t.Helper()
	if r, err := call(deadline(t), []byte(op)); err != nil || string(r.Value) != want {
		t.Errorf("%.40s: got %.40q and %v, want %.40q", op, r.Value, err, want)
	}
}

func TestARunningClientOrdersReadsAsReadsOnceTheRulesAreRaised(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startTill(t, 0, 6, true)
		k, admin := c.Client("shop"), c.AdminClient()
		wantValue(t, k.Read, "time", "by Apply")

		change, err := admin.PlanChange(deadline(t), func(next *config.Config) error {
			next.RulesVersion = 7
			return nil
		})
		if err == nil {
			_, err = admin.Reconfigure(deadline(t), change)
		}
		if err != nil {
			t.Fatal(err)
		}

		time.Sleep(5 * time.Second)
		wantValue(t, k.Read, "time", "by Read")
	})
}

func TestAnApplicationAnswersItsReadsInApplyUntilItOptsIn(t *testing.T) {
	t.Parallel()
	for _, keys := range []bool{false, true} {
		testport.Simulate(t, func(t *testing.T) {
			c := startTill(t, 1, 7, keys)
			k := c.Client("shop")
			wantValue(t, k.Read, "time", "by Apply")
			wantValue(t, k.Read, "time", "by Apply")

			c.SetAppVersion(1)
			time.Sleep(5 * time.Second)
			wantValue(t, k.Read, "time", "by Read")
		})
	}
}

func TestAnUnansweredReadMayBeRepeatedOnlyIfItWasOrderedAsARead(t *testing.T) {
	t.Parallel()
	for version, want := range map[int]error{6: pbftclient.ErrOutcomeUnknown, 7: pbftclient.ErrNotSent} {
		testport.Simulate(t, func(t *testing.T) {
			c := startTill(t, 0, version, true)
			k := c.Client("shop")
			wantValue(t, k.Submit, "pay", "paid 1")
			c.StopReplica(2)
			c.StopReplica(3)

			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			_, err := k.Read(ctx, []byte("pay"))
			contradicts := errors.Is(err, pbftclient.ErrNotSent) && errors.Is(err, pbftclient.ErrOutcomeUnknown)
			if !errors.Is(err, want) || contradicts {
				t.Errorf("under rules version %d, got %v, want only %v", version, err, want)
			}
		})
	}
}

func TestAnOrderedReadThatFindsItsBatchFullStillGetsItsValue(t *testing.T) {
	longtest.Slow(t)
	for _, version := range []int{6, 7} {
		testport.Simulate(t, func(t *testing.T) {
			c := replicatest.Start(t, 4, fmt.Sprint("state_machine: kv\nrules_version: ", version))
			fronts := startFronts(t, c)
			for _, f := range fronts {
				f.lie(frontLies{response: eachRead(func(a *pbftv1.ReadAnswer) { a.Order = true })})
			}
			k := behindFronts(t, c, fronts)
			value := strings.Repeat("v", 100*kib)
			wantValue(t, k.Submit, "put k "+value, "OK")
			testport.Spread(t, c.Config.Nodes, 10*time.Millisecond) // The reads share a batch.

			var readers sync.WaitGroup
			for range 250 {
				readers.Go(func() { wantValue(t, k.Read, "get k", value) })
			}
			readers.Wait()
		})
	}
}
