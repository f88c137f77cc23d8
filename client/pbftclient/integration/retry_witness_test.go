//go:build !quick

package integration_test

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestAClientThatWasKeptWaitingShowsItsRequestsToOneBackup(t *testing.T) {
	t.Parallel()
	for name, lie := range map[string]func(*fake){
		"ignores requests": func(f *fake) { f.ignore = true },
		"feigns overload": func(f *fake) {
			f.refuse = func(*wire.Group) *wire.Refusal { return overloaded(time.Minute) }
		},
		"feigns a crowd": func(f *fake) {
			f.ignore = true
			info := f.c.info
			info.ManyClients = true
			for s := range f.streams {
				s.send(&wire.SessionResponse{Info: &info})
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) {
				c, k := startRoomy(t)
				c.do(func() { lie(c.replicas[0]) })
				if took := timed(flood(t, k, 1, kib)); took > 150*time.Millisecond {
					t.Errorf("the first request took %v, want at most 150ms", took)
				}

				for range 20 {
					if took := timed(flood(t, k, 1, kib)); took > 10*time.Millisecond {
						t.Fatalf("a later request took %v, want no pause", took)
					}
				}
				if got := c.replicas[2].received(); got > 4*kib {
					t.Errorf("a second backup received %d bytes, want no requests", got)
				}
			})
		})
	}
}

func TestAFaultyWitnessDelaysNothingAndIsSoonDismissed(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c, k := startRoomy(t)
		c.do(func() { c.replicas[0].ignore = true })
		flood(t, k, 1, kib)()

		c.do(func() { c.replicas[0].ignore, c.replicas[1].ignore = false, true })
		for range 50 {
			if took := timed(flood(t, k, 1, kib)); took > 10*time.Millisecond {
				t.Fatalf("a request took %v, want no pause", took)
			}
			time.Sleep(500 * time.Millisecond)
		}
		if got := c.replicas[1].received(); got > 12*kib {
			t.Errorf("the witness received %d KiB, want the requests of the first seconds only", got/kib)
		}
	})
}

func TestALargeWriteIsShownToAWitnessUpToALimit(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c, k := startRoomy(t)
		c.do(func() { c.replicas[0].ignore = true })

		// The first write gets time to cross a link of 1 Mbit/s.
		if took := timed(flood(t, k, 1, 100*kib)); took > time.Second {
			t.Errorf("the first write took %v, want at most 1s", took)
		}
		if took := timed(flood(t, k, 1, 100*kib)); took > 50*time.Millisecond {
			t.Errorf("the second write took %v, want no pause", took)
		}

		c.do(func() { c.replicas[0].ignore = false })
		before := c.replicas[1].received()
		flood(t, k, 1, 200*kib)()
		flood(t, k, 20, 100*kib)()
		if got := c.replicas[1].received() - before; got > 150*kib {
			t.Errorf("the witness received %d KiB of a burst, want at most 128", got/kib)
		}
	})
}

// A primary that feigns overload gives no sign of loss, so only the age of a request sends it to the backups.
func TestAClientWithoutAWitnessInvolvesTheBackupsWithinEightSeconds(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		crowd bool
		size  int
	}{"in a crowd": {true, kib}, "with a large backlog": {false, 200 * kib}} {
		t.Run(name, func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) {
				c, k := startRoomy(t)
				c.do(func() {
					c.info.ManyClients = tt.crowd
					info := c.info
					for _, f := range c.replicas {
						for s := range f.streams {
							s.send(&wire.SessionResponse{Info: &info})
						}
					}
					c.replicas[0].refuse = func(*wire.Group) *wire.Refusal { return overloaded(time.Hour) }
				})
				time.Sleep(10 * time.Millisecond)

				took := timed(flood(t, k, 1, tt.size))
				if took < time.Second || took > 7*time.Second+noticed+250*time.Millisecond {
					t.Errorf("the request took %v, want no witness, and a retry within about 8s", took)
				}
			})
		})
	}
}
