//go:build !quick

package integration_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func dial(t *testing.T, c *replicatest.Cluster) *pbftclient.Client {
	t.Helper()
	o := pbftclient.FromConfig(c.Config)
	o.Retry = 200 * time.Millisecond
	k, err := pbftclient.New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = k.Close() })
	return k
}

// deadline returns a context that ends only if the test hangs.
func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func TestSubmitReturnsTheResultThatReplicasAgreeOn(t *testing.T) {
	t.Parallel()
	c := replicatest.Start(t, 4, "")
	k := dial(t, c)
	for i := range 5 {
		r, err := k.Submit(deadline(t), []byte("x"))
		if err != nil {
			t.Fatal(err)
		}
		if string(r.Value) != strconv.Itoa(i) {
			t.Fatalf("got the result %q, want the request's position in the log, %d", r.Value, i)
		}
	}
}

// many submits requests under several client ids concurrently, and checks that all live replicas list the same
// requests, each exactly once.
func many(t *testing.T, c *replicatest.Cluster, live []int, clients, each int) {
	t.Helper()
	k := dial(t, c)
	ctx := deadline(t)
	var wg sync.WaitGroup
	for i := range clients {
		s, err := k.Session(fmt.Sprintf("client-%d", i))
		if err != nil {
			t.Fatal(err)
		}
		wg.Go(func() {
			for j := range each {
				wg.Add(1)
				start(ctx, s, fmt.Appendf(nil, "%d/%d", i, j), func(_ pbftclient.Result, err error) {
					defer wg.Done()
					if err != nil {
						t.Errorf("client %d, operation %d: %v", i, j, err)
					}
				})
			}
		})
	}
	wg.Wait()
	sameDumps(t, c, live, clients*each)
}

func sameDumps(t *testing.T, c *replicatest.Cluster, live []int, want int) {
	t.Helper()
	var first []string
	for _, i := range live {
		var lines []string
		var seen map[string]bool
		for late := deadline(t); ; {
			lines, seen = lines[:0], map[string]bool{}
			for _, e := range c.Dump(i) {
				lines = append(lines, fmt.Sprintf("%s#%d %s", e.GetClient(), e.GetNumber(), e.GetOp()))
				seen[lines[len(lines)-1]] = true
			}
			if len(lines) >= want || late.Err() != nil {
				break
			}
			time.Sleep(5 * time.Millisecond) // The replica is catching up.
		}
		if len(lines) != want || len(seen) != want {
			t.Fatalf("replica %d lists %d requests, %d of them distinct; %d were submitted", i, len(lines), len(seen), want)
		}
		if first == nil {
			first = append([]string(nil), lines...)
		}
		for j := range lines {
			if lines[j] != first[j] {
				t.Fatalf("replica %d has %q at %d, replica %d has %q", i, lines[j], j, live[0], first[j])
			}
		}
	}
}

func TestManyRequestsOfManyClients(t *testing.T) {
	t.Parallel()
	many(t, replicatest.Start(t, 4, ""), []int{0, 1, 2, 3}, 50, 40)
}

func TestLossLosesNothing(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		many(t, replicatest.Start(t, 4, "loss%: 5\nsync_interval: 0.2\n"), []int{0, 1, 2, 3}, 20, 25)
	})
}

func TestOverloadIsPushedBackAndLosesNothing(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		// Far more requests are outstanding than the replicas queue, so they refuse some and the client retries.
		c := replicatest.Start(t, 4, "max_pending: 1024\n")
		many(t, c, []int{0, 1, 2, 3}, 40, 200)
		for _, x := range c.Status(0).GetCounters() {
			if x.GetName() == "refused:overloaded" && x.GetValue() > 0 {
				return
			}
		}
		t.Fatalf("the primary refused no request as overloaded; its counters are %v", c.Status(0).GetCounters())
	})
}

func TestAPrimaryThatStopsHandsOver(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		many(t, c, []int{0, 1, 2, 3}, 5, 5)
		began := time.Now()
		c.StopReplica(0)
		k := dial(t, c)
		for range 20 {
			if _, err := k.Submit(deadline(t), []byte("after")); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took >= c.Config.ViewChangeTimeout {
			t.Errorf("the requests took %v of simulated time: the backups waited for their timeout", took)
		}
		if s := c.Status(1); s.GetView() == 0 {
			t.Fatalf("the backup is still in view 0, want a later view; its status is %v", s)
		}
	})
}

func TestOneBackupIsDispensable(t *testing.T) {
	t.Parallel()
	c := replicatest.Start(t, 4, "")
	many(t, c, []int{0, 1, 2, 3}, 5, 5)
	c.StopReplica(2)
	k := dial(t, c)
	for range 20 {
		if _, err := k.Submit(deadline(t), []byte("after")); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOutcomeUnknownWhenTimeIsUp(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		c.StopReplica(0)
		c.StopReplica(1) // no quorum is left
		k := dial(t, c)
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		_, err := k.Submit(ctx, []byte("x"))
		if !errors.Is(err, pbftclient.ErrOutcomeUnknown) || !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got %v, want ErrOutcomeUnknown and DeadlineExceeded", err)
		}
	})
}

func TestNumberReusedAndOutcome(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		one, two := dial(t, c), dial(t, c)
		s, _ := one.Session("shared")
		r, err := s.SubmitNumber(deadline(t), 7, []byte("first"))
		if err != nil {
			t.Fatal(err)
		}
		again, err := s.SubmitNumber(deadline(t), 7, []byte("first"))
		if err != nil || again.N != r.N || string(again.Value) != string(r.Value) {
			t.Fatalf("the repeated request returned %+v, %v; want the first result, %+v", again, err, r)
		}
		other, _ := two.Session("shared")
		if _, err := other.SubmitNumber(deadline(t), 7, []byte("second")); !errors.Is(err, pbftclient.ErrNumberReused) {
			t.Fatalf("reusing a number for another operation: got %v, want ErrNumberReused", err)
		}
		o, err := other.Outcome(deadline(t), 7)
		if err != nil || !o.Executed || o.N != r.N {
			t.Fatalf("outcome of the executed request: got %+v, %v; want its original batch", o, err)
		}
		if o, err = other.Outcome(deadline(t), 8); err != nil || o.Executed || o.Status != "NOT_EXECUTED" {
			t.Fatalf("outcome of an unused number: got %+v, %v; want NOT_EXECUTED", o, err)
		}
		if _, err := s.SubmitNumber(deadline(t), 7000, []byte("far ahead")); err != nil {
			t.Fatal(err)
		}
		if _, err := s.SubmitNumber(deadline(t), 8, []byte("too late")); !errors.Is(err, pbftclient.ErrExpired) {
			t.Fatalf("a number below the window: got %v, want ErrExpired", err)
		}
	})
}

func TestCloseEndsCalls(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		c.StopReplica(0)
		c.StopReplica(1)
		k := dial(t, c)
		s, _ := k.Session("a")
		got := make(chan error, 1)
		start(t.Context(), s, []byte("x"), func(_ pbftclient.Result, err error) { got <- err })
		_ = k.Close()
		if err := <-got; !errors.Is(err, pbftclient.ErrClosed) {
			t.Fatalf("a call that was pending at Close: got %v, want ErrClosed", err)
		}
		if _, err := k.Submit(t.Context(), []byte("x")); !errors.Is(err, pbftclient.ErrClosed) {
			t.Fatalf("a call after Close: got %v, want ErrClosed", err)
		}
	})
}

// start orders an operation, and calls done when that has ended.
func start(ctx context.Context, s *pbftclient.Session, op []byte, done func(pbftclient.Result, error)) {
	s.Start(ctx, &pbftclient.Call{Op: op, Done: func(call *pbftclient.Call) { done(call.Result, call.Err) }})
}

// startOn is like start, in a client's default session.
func startOn(ctx context.Context, k *pbftclient.Client, op []byte, done func(pbftclient.Result, error)) {
	s, err := k.Session(k.ID())
	if err != nil {
		done(pbftclient.Result{}, err)
		return
	}
	start(ctx, s, op, done)
}

// submitShared orders an operation as the commands do.
func submitShared(ctx context.Context, s *pbftclient.Session, op []byte) (pbftclient.Result, error) {
	r, err := private.Of(s).SubmitShared(ctx, op)
	return pbftclient.Result(r), err
}
