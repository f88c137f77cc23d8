//go:build !quick

package integration_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestAReplicaThatIsSendingIsAwaitedOnceButAvoidedIfItWithholdsTheResult(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c, liar := startFakes(t, 4), -1
		k := c.client(nil)
		time.Sleep(time.Second)
		for i, f := range c.replicas {
			testport.Shape(t, f.addr, testport.Link{BytesPerSecond: 600 << 10})
			c.do(func() {
				f.read = func(a *wire.ReadAnswer) bool {
					if liar < 0 && a.Digest.IsZero() {
						liar = i
					}
					if i == liar {
						a.ID++
						a.Result = make([]byte, 3<<20)
					}
					return true
				}
			})
		}

		for i, want := range []time.Duration{2 * time.Second, 0, 0} {
			began := time.Now()
			r, err := k.Read(deadline(t), []byte("x"))
			if took := time.Since(began); string(r.Value) != "read x" || took < want || took > want+100*time.Millisecond {
				t.Errorf("read %d returned %q and %v after %v, want the result after %v", i, r.Value, err, took, want)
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
		if value, ok := private.Of(k).ReadLong(deadline(t), []byte("x")); !ok || string(value) != "read x" {
			t.Errorf("got %q and %t", value, ok)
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
			_, ok, err := k.TryRead(deadline(t), []byte("x"))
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
		r, err := k.Read(deadline(t), []byte("x"))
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
		_, err := c.client(nil).ReadAt(deadline(t), 1, []byte("x"))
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
		r, ok, err := c.client(nil).TryRead(deadline(t), []byte("x"))
		if !ok || string(r.Value) != "read x" {
			t.Errorf("TryRead returned %q, %t and %v, want the result of the pinned queries", r.Value, ok, err)
		}
	})
}

func TestAReadIsGivenUpIfOneReplicaRefusesAndAnotherIsSilent(t *testing.T) {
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
		_, ok, err := c.client(nil).TryRead(deadline(t), []byte("x"))
		if took := time.Since(began); ok || err != nil || took > time.Second {
			t.Errorf("TryRead returned %t and %v after %v, want it to give up within a second", ok, err, took)
		}
	})
}

func TestAReadIsRepeatedIfACorrectReplicaIsBusyAndOrderedIfOnlyALiarSaysSo(t *testing.T) {
	t.Parallel()
	for busy, want := range map[int]string{2: "read x", 1: "done x"} {
		testport.Simulate(t, func(t *testing.T) {
			c, until := startFakes(t, 4), time.Now().Add(20*time.Second)
			for i, f := range c.replicas {
				c.do(func() {
					f.read = func(a *wire.ReadAnswer) bool {
						a.Order = i < 2 && time.Now().Before(until)
						a.Busy = i < busy
						return true
					}
				})
			}
			if r, err := c.client(nil).Read(deadline(t), []byte("x")); string(r.Value) != want {
				t.Errorf("with %d busy replicas, got %q and %v, want %q", busy, r.Value, err, want)
			}
		})
	}
}

// A firewall may drop the client's packets to some replicas, which ordering does not need.
func TestOnlyTheFirstReadWaitsLongForReplicasThatHaveFallenSilent(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		k := c.client(func(o *pbftclient.Options) { o.Retry = time.Second })
		c.connected()
		c.do(func() { c.replicas[2].read, c.replicas[3].read = noAnswer, noAnswer })

		for i, most := range []time.Duration{6 * time.Second, time.Second, time.Second} {
			began := time.Now()
			r, err := k.Read(deadline(t), []byte("x"))
			if took := time.Since(began); string(r.Value) != "done x" || took > most {
				t.Errorf("read %d returned %q and %v after %v, want it ordered within %v", i, r.Value, err, took, most)
			}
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
