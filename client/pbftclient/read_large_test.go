package pbftclient_test

import (
	"context"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/wire"
)

func TestALargeResultIsAwaitedButAReplicaThatWithholdsItIsAvoided(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c, liar := startFakes(t, 4), -1
		k := c.client(nil)
		for i, f := range c.replicas {
			c.do(func() {
				f.read = func(a *wire.ReadAnswer) bool {
					if liar < 0 && a.Digest.IsZero() {
						liar = i
					}
					return i != liar
				}
			})
		}
		for i := range 3 {
			began := time.Now()
			r, err := k.Read(context.WithValue(deadline(t), request.LargeResult{}, true), []byte("x"))
			if took := time.Since(began); err != nil || string(r.Value) != "read x" || took > time.Second != (i == 0) {
				t.Errorf("read %d returned %q and %v after %v; only the first should wait", i, r.Value, err, took)
			}
			time.Sleep(5 * time.Second)
		}
	})
}

func TestALongReadIsAwaitedEvenIfOneReplicaStaysSilent(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c, liar := startFakes(t, 4), -1
		k := c.client(nil)
		if _, err := k.Read(deadline(t), []byte("x")); err != nil {
			t.Fatal(err)
		}
		for i, f := range c.replicas {
			c.do(func() {
				f.read = func(a *wire.ReadAnswer) bool {
					if liar < 0 {
						liar = i
						return false
					}
					time.AfterFunc(8*time.Second, func() {
						c.do(func() {
							for s := range f.streams {
								s.send(&wire.SessionResponse{Reads: []wire.ReadAnswer{*a}})
							}
						})
					})
					return false
				}
			})
		}
		r, ok, err := k.TryRead(context.WithValue(deadline(t), request.LongRead{}, true), []byte("x"))
		if !ok || string(r.Value) != "read x" {
			t.Errorf("got %q, %t and %v", r.Value, ok, err)
		}
	})
}
