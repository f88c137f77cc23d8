//go:build !quick

package proxy

import (
	"context"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestTheProxyIsReadyOnlyWhileAQuorumVotes(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartOn(t, t.TempDir(), 4, "durability: disk")
		d := &proxy{door: door.New(door.Options{}), key: keeperOf(c)}
		if _, err := d.key.Client().Submit(t.Context(), []byte("x")); err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithCancel(t.Context())
		var watcher sync.WaitGroup
		defer watcher.Wait()
		defer cancel()
		watcher.Go(func() { d.watchOrdering(ctx) })

		c.StopReplica(3)
		time.Sleep(3 * readyInterval)
		if err := d.Ready(); err != nil {
			t.Errorf("with three of four replicas: %v", err)
		}

		// A replica that has lost its data accepts connections, but has no vote.
		c.StopReplica(2)
		if err := os.RemoveAll(c.DataDir(2)); err != nil {
			t.Fatal(err)
		}
		c.Restart(2)
		time.Sleep(10 * readyInterval)
		if err := d.Ready(); err == nil || !strings.Contains(err.Error(), "cannot order") {
			t.Errorf("with two voters and a learner: got %v, want the proxy not to be ready", err)
		}
	})
}
