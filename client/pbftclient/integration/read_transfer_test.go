//go:build !quick

package integration_test

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestAnEndlessTransferProlongsAReadOnlyIfACorrectReplicaIsLateToo(t *testing.T) {
	t.Parallel()
	for late, want := range map[bool]time.Duration{false: 0, true: 10 * time.Second} {
		testport.Simulate(t, func(t *testing.T) {
			c := startFakes(t, 4)
			k := c.client(func(o *pbftclient.Options) { o.Retry, o.Streams = time.Second, pbftclient.AllStreams })
			time.Sleep(time.Second)
			testport.Shape(t, c.replicas[0].addr, testport.Link{BytesPerSecond: 200 << 10})
			c.do(func() {
				c.replicas[0].read = func(a *wire.ReadAnswer) bool {
					*a = wire.ReadAnswer{Handle: a.Handle, ID: a.ID, Result: make([]byte, 3<<20)}
					return true
				}
				c.replicas[1].read = func(a *wire.ReadAnswer) bool { // The read now depends on replica 0.
					a.Order = true
					return !late
				}
			})
			began := time.Now()
			_, ok, err := k.TryRead(deadline(t), []byte("x"))
			if took := time.Since(began); ok || err != nil || took < want || took > want+time.Second {
				t.Errorf("TryRead returned %t and %v after %v, want it to give up within a second of %v", ok, err, took, want)
			}
		})
	}
}

func TestADownlinkThatBringsNoAnswersProlongsAReadByAtMostAMinute(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		k := c.client(func(o *pbftclient.Options) { o.Retry, o.Streams = time.Second, pbftclient.AllStreams })
		time.Sleep(time.Second)
		for _, r := range c.replicas[:2] {
			testport.Shape(t, r.addr, testport.Link{BytesPerSecond: 200 << 10})
			c.do(func() {
				r.read = func(a *wire.ReadAnswer) bool {
					*a = wire.ReadAnswer{Handle: a.Handle, ID: a.ID + 1, Result: make([]byte, 3<<20)}
					return true
				}
			})
		}
		for range 5 { // These reads occupy the links for 75 s, with answers that belong to none of them.
			go func() { _, _, _ = k.TryRead(t.Context(), []byte("earlier")) }()
		}
		time.Sleep(time.Second)
		began := time.Now()
		_, ok, err := k.TryRead(t.Context(), []byte("x"))
		if took := time.Since(began); ok || err != nil || took < time.Minute || took > time.Minute+time.Second {
			t.Errorf("TryRead returned %t and %v after %v, want it to give up after a minute", ok, err, took)
		}
	})
}
