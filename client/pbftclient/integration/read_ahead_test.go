//go:build !quick

package integration_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// presentOnly is an application that remembers no past states.
type presentOnly struct {
	statemachine.StateMachine
	statemachine.Reader
}

func TestAKeyThatMayNotWriteReadsAValueThatKeepsChanging(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartApp(t, func() statemachine.StateMachine {
			app := new(kv.WithPast)
			return presentOnly{app, app}
		}, replicatest.Options{Keys: true})
		public, key, _ := ed25519.GenerateKey(nil)
		g := pbftclient.Grant{Name: "resolver", Key: [32]byte(public), Rights: pbftclient.RightQuery, IDs: 1}
		if r, err := c.AdminClient().Grant(t.Context(), g); string(r.Value) != "granted" {
			t.Fatal(string(r.Value), err)
		}
		writer := c.Client("writer")
		o := pbftclient.FromConfig(c.Config)
		o.Key, o.ClientID, o.Streams = key, g.Name, pbftclient.AllStreams
		for i := range c.Config.Nodes { // Each replica gets a read at a different time, and so in a different state.
			testport.Shape(t, c.Addr(i), testport.Link{Delay: time.Duration(i) * 20 * time.Millisecond})
		}
		reader, err := pbftclient.New(o)
		if err != nil {
			t.Fatal(err)
		}
		defer reader.Close()
		var written atomic.Int64
		var writing sync.WaitGroup
		defer writing.Wait()
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()

		writing.Go(func() {
			for i := int64(1); ctx.Err() == nil; i++ {
				op := fmt.Append(nil, "put n ", i)
				writing.Go(func() {
					if _, err := writer.Submit(ctx, op); err == nil {
						written.Store(i)
					}
				})
				time.Sleep(10 * time.Millisecond)
			}
		})
		testport.Until(t, "ten writes", func() bool { return written.Load() >= 10 })
		for range 3 {
			least := written.Load()
			r, err := reader.Read(ctx, []byte("get n"))
			if got, _ := strconv.Atoi(string(r.Value)); err != nil || int64(got) < least || r.N == 0 {
				t.Fatalf("got %q as of batch %d, %v; want at least %d as of a batch", r.Value, r.N, err, least)
			}
		}
	})
}
