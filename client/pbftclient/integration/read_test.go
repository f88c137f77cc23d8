//go:build !quick

package integration_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// noAnswer and the functions that follow it are the ways in which a replica can lie about a read.
func noAnswer(*wire.ReadAnswer) bool { return false }

func wrongAnswer(a *wire.ReadAnswer) bool {
	a.Result, a.Digest = []byte("a lie"), crypto.Digest{}
	return true
}

func wrongDigest(a *wire.ReadAnswer) bool {
	a.Result, a.Digest = nil, crypto.Digest{1}
	return true
}

func otherEpoch(a *wire.ReadAnswer) bool {
	a.Epoch++
	return true
}

func mustOrder(a *wire.ReadAnswer) bool {
	*a = wire.ReadAnswer{Handle: a.Handle, ID: a.ID, Order: true}
	return true
}

func otherRead(a *wire.ReadAnswer) bool {
	a.ID++
	return true
}

// With one lying replica, a read is answered without ordering, unless that replica was chosen to send the full result.
// With two, the read is ordered.
func TestReadsNeedAQuorumOfEqualAnswers(t *testing.T) {
	t.Parallel()
	for name, lie := range map[string]func(*wire.ReadAnswer) bool{ //maporder: each for itself
		"silent": noAnswer, "wrong result": wrongAnswer, "wrong digest": wrongDigest, "another epoch": otherEpoch,
		"refuses": mustOrder, "for another read": otherRead,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				c := startFakes(t, 4)
				k := c.client(func(o *pbftclient.Options) { o.Retry = time.Second })
				ask := func() string {
					t.Helper()
					r, err := k.Read(deadline(t), []byte("x"))
					if err != nil {
						t.Fatal(err)
					}
					return string(r.Value)
				}
				if got := ask(); got != "read x" {
					t.Errorf("all replicas are correct: got %q, want the result of an unordered read", got)
				}
				for liar := range 4 {
					c.do(func() { c.replicas[liar].read = lie })
					if got := ask(); got != "read x" && got != "done x" {
						t.Errorf("replica %d lies: got %q, want a correct result", liar, got)
					}
					c.do(func() { c.replicas[liar].read = nil })
				}
				c.do(func() { c.replicas[0].read, c.replicas[3].read = lie, lie })
				if got := ask(); got != "done x" {
					t.Errorf("two replicas lie: got %q, want the result of an ordered operation", got)
				}
				if _, ok, err := k.TryRead(deadline(t), []byte("x")); ok || err != nil {
					t.Errorf("two replicas lie: TryRead returned a result or an error (%v), want neither", err)
				}
			})
		})
	}
}

func TestAReadEndsWithItsContext(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		k := c.client(func(o *pbftclient.Options) { o.Retry = time.Minute })
		if _, err := k.Read(deadline(t), []byte("first")); err != nil {
			t.Fatal(err)
		}
		for _, f := range c.replicas {
			c.do(func() { f.read, f.ignore = noAnswer, true })
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
		defer cancel()
		if _, err := k.Read(ctx, []byte("x")); !errors.Is(err, pbftclient.ErrNotSent) {
			t.Errorf("got %v, want ErrNotSent: nothing was executed", err)
		}
	})
}

// Replicas of an older release do not announce support for reads, and would not answer them.
func TestReadsOfAnOlderClusterAreOrdered(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		for _, f := range c.replicas {
			f.introduce = func(i *wire.ServerInfo) { i.Reads = false }
		}
		r, err := c.client(nil).Read(deadline(t), []byte("x"))
		if err != nil || string(r.Value) != "done x" {
			t.Errorf("got %q, %v; want the result of an ordered operation", r.Value, err)
		}
	})
}
