//go:build !quick

package integration_test

import (
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

const (
	kib = 1 << 10

	// noticed is the time within which a client with default options alerts the backups to a fault.
	noticed = time.Second + 50*time.Millisecond
)

// startRoomy starts four fakes with the limits of a real cluster, and a client with default options.
// The client gets its results from a backup, so that a slow link to the primary delays only requests.
func startRoomy(t *testing.T) (*fakes, *pbftclient.Client) {
	c := startFakes(t, 4)
	c.info.ClientWindow, c.info.MaxGroup, c.info.MaxGroupBytes = 1024, 256, 256*kib
	c.info.MaxOperationBytes = 256 * kib
	for range 100 {
		k := c.client(func(o *pbftclient.Options) { o.Retry = 0 })
		if c.connected() != 0 {
			return c, k
		}
		_ = k.Close()
	}
	t.Fatal("every client chose the primary for its results")
	return nil, nil
}

// flood submits count operations of size bytes at once. The function that it returns waits for them.
func flood(t *testing.T, k *pbftclient.Client, count, size int) (wait func()) {
	var wg sync.WaitGroup
	ctx, op := deadline(t), make([]byte, size)
	copy(op, "put k ") // The store must not refuse it.
	for range count {
		wg.Add(1)
		startOn(ctx, k, op, func(_ pbftclient.Result, err error) {
			defer wg.Done()
			if err != nil {
				t.Error(err)
			}
		})
	}
	return wg.Wait
}

// timed returns how long f takes on the fake clock.
func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

func (f *fake) received() int { return testport.TrafficOf(f.c.t, f.addr).In }

// goesToAll submits a request, and reports whether it was sent to more backups than a single witness.
func (c *fakes) goesToAll(k *pbftclient.Client) bool {
	first, second := c.replicas[1].received(), c.replicas[2].received()
	flood(c.t, k, 1, kib)()
	return c.replicas[1].received() > first+kib && c.replicas[2].received() > second+kib
}

// overloaded returns a refusal for lack of room.
func overloaded(hint time.Duration) *wire.Refusal {
	return &wire.Refusal{Reason: pbftv1.RefusalReason_REFUSAL_REASON_OVERLOADED, RetryAfter: hint}
}

func TestRequestsThatOnlyQueueAreNotSentAgain(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c, k := startRoomy(t)
		testport.Shape(t, c.replicas[0].addr, testport.Link{BytesPerSecond: 200 * kib})
		if took := timed(flood(t, k, 1000, kib)); took < 5*time.Second {
			t.Fatalf("the requests took only %v, so none waited long enough for this test", took)
		}
		if got := c.replicas[1].received(); got > 2*kib {
			t.Errorf("a backup received %d bytes, although the primary kept answering", got)
		}
	})
}

func TestASilentClusterGetsFewRetries(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c, k := startRoomy(t)
		c.do(func() {
			for _, f := range c.replicas {
				f.ignore = true
			}
		})
		wait := flood(t, k, 1000, kib)
		if took := timed(func() { c.replicas[1].next(deadline(t), hasRetry) }); took > noticed {
			t.Errorf("the backups heard of the requests after %v, want at most %v", took, noticed)
		}
		time.Sleep(10 * time.Second)
		if got := c.replicas[1].received(); got > 200*kib {
			t.Errorf("a backup received %d KiB in 10 s, want at most 200", got/kib)
		}

		// The client asks the backups about the first request that it redirects. If the one that sends full results has
		// already executed that request, it is asked about all later ones too, which takes up to 16 KiB. The fakes execute
		// a request everywhere as soon as it arrives, so only a more distant primary lets the query always come first.
		testport.Shape(t, c.replicas[1].addr, testport.Link{Delay: 5 * time.Millisecond})

		// A new primary gets all remaining requests at once, but the other replicas do not.
		before := c.replicas[2].received()
		c.do(func() {
			c.info.View, c.replicas[1].ignore = 1, false
			for _, f := range c.replicas {
				info := c.info
				info.Index = f.index
				for s := range f.streams {
					s.send(&wire.SessionResponse{Info: &info})
				}
			}
		})
		time.Sleep(100 * time.Millisecond)
		if n, got := c.executed(), c.replicas[2].received()-before; n < 800 || got > 20*kib {
			t.Errorf("in the new view, %d requests were executed and a backup got %d bytes; want at least 800, at most 20 KiB",
				n, got)
		}
		wait()
	})
}

func TestACensoredRequestIsNoticedWhileOthersAreAnswered(t *testing.T) {
	t.Parallel()
	for name, id := range map[string]string{"same session": "", "another session": "other"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				c, k := startRoomy(t)
				submitOther := k.Submit
				if id != "" {
					submitOther = session(t, k, id).Submit
				}
				c.do(func() { c.replicas[0].ignore = true })
				wait := flood(t, k, 1, 10)
				c.replicas[0].next(deadline(t), hasGroups)
				time.Sleep(time.Millisecond)
				c.do(func() { c.replicas[0].ignore = false })
				others := 0
				for began := time.Now(); time.Since(began) < noticed; others++ {
					if _, err := submitOther(deadline(t), []byte("x")); err != nil {
						t.Fatal(err)
					}
					time.Sleep(50 * time.Millisecond)
				}
				if c.executed() != others+1 {
					t.Errorf("the censored request was not executed within %v", noticed)
				}
				wait()
			})
		})
	}
}

func TestAPrimaryThatOrdersOnlyRelayedRequestsDoesNotStretchTheTimeout(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c, k := startRoomy(t)
		c.do(func() { c.replicas[0].ignore = true })
		for i := range 6 {
			if took := timed(flood(t, k, 1, 10)); took > noticed {
				t.Errorf("request %d took %v, want at most %v", i, took, noticed)
			}
		}
		// The budget grows, since requests only get through by way of the backups.
		if took := timed(flood(t, k, 1000, kib)); took > 7*time.Second {
			t.Errorf("1,000 requests took %v, want at most 7s", took)
		}
	})
}

func TestTheTimeoutAdaptsToASlowClusterUpToALimit(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c, k := startRoomy(t)
		c.do(func() {
			for _, f := range c.replicas[1:] {
				f.ignore = true
			}
		})
		// retriesAt submits a request with the given latency, and reports whether it went to the backups.
		retriesAt := func(latency time.Duration) bool {
			testport.Shape(t, c.replicas[0].addr, testport.Link{Delay: latency})
			return c.goesToAll(k)
		}
		for latency := 800 * time.Millisecond; latency < 3*time.Second; latency += latency / 4 {
			if retriesAt(latency) {
				t.Errorf("a request that took %v, a little longer than the last one, was sent again", latency)
			}
		}
		retriesAt(3500 * time.Millisecond)
		if !retriesAt(4200 * time.Millisecond) {
			t.Error("the primary has stretched the timeout beyond four times Options.Retry")
		}
	})
}

func TestTheHintOfThePrimaryIsObeyed(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const hint = 2 * time.Second
		c, k := startRoomy(t)
		until, early := time.Now().Add(hint), 0
		c.do(func() {
			c.replicas[0].refuse = func(g *wire.Group) *wire.Refusal {
				if time.Now().Before(until) {
					early += len(g.Requests)
					return overloaded(hint)
				}
				return nil
			}
		})
		took := timed(flood(t, k, 500, kib))
		if took > hint*3/2 || early > 500 {
			t.Errorf("500 requests took %v, and the primary refused %d; want at most 3s and 500 refusals", took, early)
		}
		if got := c.replicas[1].received(); got > 2*kib {
			t.Errorf("a backup received %d bytes, want at most 2 KiB", got)
		}
	})
}

// queueAtPrimary makes the primary admit up to room requests, and execute their groups one after another,
// taking perRequest for each request. It refuses further requests with a hint that is far too long.
func (c *fakes) queueAtPrimary(room int, perRequest time.Duration) {
	primary, queue := c.replicas[0], make(chan wire.Group, room)
	c.do(func() {
		primary.ignore = true
		primary.refuse = func(g *wire.Group) *wire.Refusal {
			if len(g.Requests) > room {
				return overloaded(2 * time.Second)
			}
			room -= len(g.Requests)
			queue <- *g
			return nil
		}
	})
	go func() {
		for {
			select {
			case g := <-queue:
				time.Sleep(time.Duration(len(g.Requests)) * perRequest)
				c.do(func() {
					room += len(g.Requests)
					for s := range primary.streams {
						c.order(s.opens[g.Handle], &g)
					}
				})
			case <-c.t.Context().Done():
				return
			}
		}
	}()
}

func TestARefusedClientSlowsDownAndKeepsThePrimaryBusy(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const count, perRequest = 3000, 2 * time.Millisecond
		c, k := startRoomy(t)
		testport.Shape(t, c.replicas[0].addr, testport.Link{Delay: 25 * time.Millisecond})
		c.queueAtPrimary(300, perRequest)
		if took := timed(func() { flood(t, k, count, kib)() }); took > count*perRequest*11/10 {
			t.Errorf("the requests took %v, want at most a tenth more than the %v that the primary needs",
				took, count*perRequest)
		}
		primary, backup := c.replicas[0].received()/kib, c.replicas[1].received()/kib
		if primary > count*3/2 || backup > 2 {
			t.Errorf("for %d KiB of requests, the primary received %d KiB and a backup %d KiB; want at most 4500 and 2",
				count, primary, backup)
		}
	})
}

func TestNoHintStallsTheClient(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c, k := startRoomy(t)
		c.do(func() { // a backup refuses the requests that come next
			c.replicas[2].say = func(m *wire.SessionResponse) bool {
				x := overloaded(time.Hour)
				x.Last = 1 << 53
				m.Refusals = append(m.Refusals, *x)
				return true
			}
		})
		if took := timed(flood(t, k, 1000, 100)); took > 100*time.Millisecond {
			t.Errorf("with a backup that sends long hints, the requests took %v, want at most 100ms", took)
		}
		c.do(func() { c.replicas[0].refuse = func(*wire.Group) *wire.Refusal { return overloaded(time.Hour) } })
		if took := timed(flood(t, k, 100, 100)); took > 7*time.Second+noticed {
			t.Errorf("with a primary that sends long hints, the requests took %v, want at most about 8s", took)
		}
	})
}

func TestAPauseEndsWhenAnotherReplicaTakesOver(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c, k := startRoomy(t)
		c.do(func() { c.replicas[0].refuse = func(*wire.Group) *wire.Refusal { return overloaded(time.Hour) } })
		wait := flood(t, k, 1, 10)
		time.Sleep(100 * time.Millisecond)
		c.do(func() {
			info := c.info
			info.Normal = false
			for s := range c.replicas[0].streams {
				s.send(&wire.SessionResponse{Info: &info})
			}
		})
		if took := timed(wait); took > 100*time.Millisecond {
			t.Errorf("the request waited for another %v, want at most 100ms", took)
		}
	})
}

// A replica that is changing views or catching up may drop a retry, and the next one can be seconds away.
func TestTheBackoffEndsWithThePrimaryThatCausedIt(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c, k := startRoomy(t)
		c.do(func() {
			for _, r := range c.replicas {
				r.ignore = true
			}
		})
		wait := flood(t, k, 1, 10)
		time.Sleep(4500 * time.Millisecond) // The retries are due after 1, 2, 4 and 8 s.
		c.do(func() {
			c.info.View++
			info := c.info
			info.Normal = true
			for _, r := range c.replicas {
				r.ignore = false
				for s := range r.streams {
					s.send(&wire.SessionResponse{Info: &info})
				}
			}
		})
		if took := timed(wait); took > noticed {
			t.Errorf("the request waited for %v in the new view, want at most %v", took, noticed)
		}
	})
}
