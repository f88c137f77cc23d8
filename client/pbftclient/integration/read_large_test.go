package integration_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/client/private"
	"github.com/pbft-go/pbft/internal/testing/testport"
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
			r, err := private.Of(k).Read(deadline(t), []byte("x"), private.LargeResult)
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
					answerAfter(8*time.Second, c, f, a)
					return false
				}
			})
		}
		r, ok, err := private.Of(k).TryRead(deadline(t), []byte("x"), private.LongRead)
		if !ok || string(r.Value) != "read x" {
			t.Errorf("got %q, %t and %v", r.Value, ok, err)
		}
	})
}

// Replicas pause a name's bulk reads at different moments. Ordering such a read would pause the name's writes too.
func TestALargeResultIsNotOrderedWhileItsDigestsArePaused(t *testing.T) {
	t.Parallel()
	for pause, wantAnswer := range map[time.Duration]bool{2 * time.Second: true, 6 * time.Second: false} {
		testport.Simulate(t, func(t *testing.T) {
			c := startFakes(t, 4)
			k := c.client(nil)
			for _, f := range c.replicas {
				c.do(func() {
					f.read = func(a *wire.ReadAnswer) bool {
						if !a.Digest.IsZero() {
							answerAfter(pause, c, f, a)
						}
						return a.Digest.IsZero()
					}
				})
			}
			_, ok, err := private.Of(k).TryRead(deadline(t), []byte("x"), private.LargeResult)
			if ok != wantAnswer || err != nil {
				t.Errorf("with a pause of %v, TryRead returned %t and %v, want %t", pause, ok, err, wantAnswer)
			}
		})
	}
}

func TestALargeResultIsNotAwaitedFromAReplicaThatHasCrashed(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c, crashed := startFakes(t, 4), false
		k := c.client(func(o *pbftclient.Options) { o.Retry = time.Second }) // Leave time to ask the fourth replica.
		for _, f := range c.replicas {
			c.do(func() {
				f.read = func(a *wire.ReadAnswer) bool {
					if crashed || !a.Digest.IsZero() {
						return true
					}
					crashed = true
					go f.server.Stop()
					return false
				}
			})
		}
		began := time.Now()
		r, err := private.Of(k).Read(deadline(t), []byte("x"), private.LargeResult)
		if took := time.Since(began); err != nil || string(r.Value) != "read x" || took > time.Second {
			t.Errorf("Read returned %q and %v after %v, want the result within a second", r.Value, err, took)
		}
	})
}

func TestASilentReplicaDoesNotDelayTheNewsThatALargeResultIsForgotten(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		for i, f := range c.replicas {
			c.do(func() {
				c.info.ReadsAt = true
				f.read = func(a *wire.ReadAnswer) bool {
					a.Pinned, a.N, a.Order, a.Unknown = true, 1, i < 2, i < 2
					return i != 3
				}
			})
		}
		began := time.Now()
		_, err := private.Of(c.client(nil)).ReadAt(deadline(t), 1, []byte("x"), private.LargeResult)
		if took := time.Since(began); !errors.Is(err, pbftclient.ErrNoAnswer) || took > time.Second {
			t.Errorf("ReadAt returned %v after %v, want ErrNoAnswer within a second", err, took)
		}
	})
}

func TestALargeResultIsNotOrderedWhileItsPinnedQueriesArePaused(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		for i, f := range c.replicas {
			c.do(func() {
				c.info.ReadsAt, c.info.PastReads = true, true
				answered := false
				f.read = func(a *wire.ReadAnswer) bool {
					if answered {
						a.Pinned, a.N = true, 1
						answerAfter(2*time.Second, c, f, a)
						return false
					}
					answered = true
					*a = wire.ReadAnswer{Handle: a.Handle, ID: a.ID, N: uint64(i % 2), Result: []byte{byte(i)}}
					return true
				}
			})
		}
		r, ok, err := private.Of(c.client(nil)).TryRead(deadline(t), []byte("x"), private.LargeResult)
		if !ok || string(r.Value) != "read x" {
			t.Errorf("TryRead returned %q, %t and %v, want the result of the pinned queries", r.Value, ok, err)
		}
	})
}

func TestALargeResultIsGivenUpIfOneReplicaRefusesAndAnotherIsSilent(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		for i, f := range c.replicas {
			c.do(func() {
				f.read = func(a *wire.ReadAnswer) bool {
					a.Order = i == 0
					return i != 1
				}
			})
		}
		began := time.Now()
		_, ok, err := private.Of(c.client(nil)).TryRead(deadline(t), []byte("x"), private.LargeResult)
		if took := time.Since(began); ok || err != nil || took < 4*time.Second || took > 5*time.Second {
			t.Errorf("TryRead returned %t and %v after %v, want it to give up after 4 to 5 s", ok, err, took)
		}
	})
}

func answerAfter(delay time.Duration, c *fakes, f *fake, a *wire.ReadAnswer) {
	time.AfterFunc(delay, func() {
		c.do(func() {
			for s := range f.streams {
				s.send(&wire.SessionResponse{Reads: []wire.ReadAnswer{*a}})
			}
		})
	})
}
