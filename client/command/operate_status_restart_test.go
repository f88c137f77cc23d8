//go:build !quick

package command

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/log"
)

// slowLog takes a second for each batch while slow is set.
type slowLog struct {
	log.Log
	slow *atomic.Bool
}

func (l slowLog) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	if l.slow.Load() {
		time.Sleep(time.Second)
	}
	l.Log.Apply(b, st, r)
}

func TestARestartWaitsWhileAnotherReplicaCatchesUp(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := withFiles(t, replicatest.StartApp(t, log.New, replicatest.Options{Keys: true}))
		var slow atomic.Bool
		r.Upgrade(3, func() statemachine.StateMachine { return slowLog{slow: &slow} })

		// The replica keeps executing, and is behind by less than a checkpoint.
		slow.Store(true)
		for range 30 {
			sure(r.AdminClient().SubmitAsAdmin(t.Context(), []byte("entry")))
		}
		check := []string{"--key", r.Keys[2], "status", "--wait"}
		r.wants(t, exitFailed, "replica 3, which is catching up", append(check, "--timeout=10s")...)

		r.wants(t, exitOK, "replica 2 votes", check...)
		if behind, own := r.Status(3).GetLastExecuted(), r.Status(2).GetLastExecuted(); behind < own {
			t.Errorf("the wait has ended at batch %d of %d", behind, own)
		}
	})
}

func TestARestartDoesNotWaitForAPauseInTheWrites(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		// Each report of a peer is several checkpoints old by the time that the next one arrives.
		r := startSigned(t, "ckpt_interval: 4", "view_change_timeout: 2", "sync_interval: 1")
		client := r.AdminClient()
		ctx, stop := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		writer.Go(func() {
			wait.Every(ctx, 40*time.Millisecond, func() { _, _ = client.SubmitAsAdmin(ctx, []byte("entry")) })
		})
		defer writer.Wait()
		defer stop()

		time.Sleep(1500 * time.Millisecond)
		for _, key := range r.Keys {
			r.wants(t, exitOK, "votes, and is linked", "--key", key, "status", "--wait", "--timeout=2s")
		}
		if n := r.Status(0).GetLastExecuted(); n < 30 {
			t.Errorf("only %d batches were executed, so the test proves nothing", n)
		}
	})
}

func TestOnlyTheReplicaWhoseDiskIsLowMayBeRestarted(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "durability: disk", "view_change_timeout: 2")
		testhook.SetDiskFull(r.DataDir(3), true)
		time.Sleep(2 * time.Second)

		check := []string{"status", "--wait", "--timeout=5s", "--key"}
		r.wants(t, exitFailed, "replica 1 is needed for writes", append(check, r.Keys[1])...)
		r.wants(t, exitOK, "warning: replica 3 is low on disk space", append(check, r.Keys[3])...)

		r.StopReplica(3)
		sure(r.AdminClient().SubmitAsAdmin(t.Context(), []byte("entry")))

		testhook.SetDiskFull(r.DataDir(3), false)
		r.Restart(3)
		r.wants(t, exitOK, "replica 1 votes", "status", "--wait", "--key", r.Keys[1])
	})
}
