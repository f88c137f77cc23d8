//go:build !quick

package integration_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestTheClusterIsTheOneThatMoreThanFReplicasName(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		c.replicas[1].introduce = func(i *wire.ServerInfo) { i.Cluster = crypto.ClusterID{9} }
		k := c.client(func(o *pbftclient.Options) { o.ClusterID = nil })
		for i := range 3 {
			submit(t, k, fmt.Sprint(i))
		}
	})
}

func TestRequestsGoToThePrimaryThatMoreThanFReplicasName(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		c.info.View = 2
		c.replicas[0].introduce = func(i *wire.ServerInfo) { i.View = 1 << 40 } // one faulty replica has no influence
		k := c.client(func(o *pbftclient.Options) { o.Retry = 0 })
		c.connected()
		submit(t, k, "x")
		if m := c.replicas[2].next(deadline(t), hasGroups); m.Groups[0].Alone || m.Groups[0].Retry {
			t.Errorf("the primary received the group %+v, want neither Alone nor Retry", m.Groups[0])
		}
	})
}

func TestWithoutThePrimaryAnotherReplicaIsAskedToRelay(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		c.replicas[0].stop()
		k := c.client(func(o *pbftclient.Options) { o.Retry = 0 })
		c.connected()
		submit(t, k, "x")
		if m := c.replicas[1].next(deadline(t), hasGroups); !m.Groups[0].Alone || m.Groups[0].Retry {
			t.Errorf("the backup received the group %+v, want Alone without Retry", m.Groups[0])
		}
	})
}

func TestNoAnswerSendsARequestToAll(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		for _, f := range c.replicas {
			f.say = func(*wire.SessionResponse) bool { return false }
		}
		k := c.client(nil)
		got := make(chan error, 1)
		startOn(deadline(t), k, []byte("x"), func(_ pbftclient.Result, err error) { got <- err })
		for range 2 {
			for _, f := range c.replicas {
				if m := f.next(deadline(t), hasRetry); string(m.Groups[0].Requests[0].Op) != "x" {
					t.Errorf("replica %d received %+v, want a retry of the operation x", f.index, m.Groups)
				}
			}
		}
		c.do(func() {
			for _, f := range c.replicas {
				f.say = nil
			}
		})
		if err := <-got; err != nil {
			t.Error(err)
		}
		if n := c.executed(); n != 1 {
			t.Errorf("the request was executed %d times, want 1", n)
		}
	})
}

func TestAReplicaThatComesBackGetsWhatIsOutstanding(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		silence := func(*wire.SessionResponse) bool { return false }
		for _, f := range c.replicas {
			f.ignore, f.say = true, silence
		}
		k := c.client(func(o *pbftclient.Options) { o.Retry = 0 })
		c.connected()
		got := make(chan error, 2)
		for range 2 {
			startOn(deadline(t), k, []byte("x"), func(_ pbftclient.Result, err error) { got <- err })
		}
		c.replicas[0].next(deadline(t), hasGroups)
		c.replicas[0].stop()
		for _, f := range c.replicas[1:] { // the retry reaches all of the other replicas
			f.next(deadline(t), hasRetry)
		}
		c.replicas[0].start()
		opened := false
		c.replicas[0].next(deadline(t), func(m *wire.SessionRequest) bool {
			opened = opened || len(m.Opens) > 0
			return hasRetry(m)
		})
		if !opened {
			t.Error("a group arrived before its session was reopened")
		}
		c.do(func() {
			for _, f := range c.replicas {
				f.ignore, f.say = false, nil
			}
		})
		c.replicas[0].stop() // restart it once more, now that the others respond
		c.replicas[0].start()
		for range 2 {
			if err := <-got; err != nil {
				t.Error(err)
			}
		}
	})
}

// The client has more sessions than a single message can open.
func TestSessionsAreOpenBeforeTheyAreUsed(t *testing.T) {
	longtest.Slow(t)
	if testing.Short() {
		t.Skip("thousands of sessions are slow under the race detector")
	}
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		for _, f := range c.replicas {
			f.ignore = true
		}
		k := c.client(func(o *pbftclient.Options) { o.Retry = 0 })
		c.connected()
		const sessions = wire.MaxItems + 10
		for i := range sessions {
			s, err := k.Session(fmt.Sprint("many ", i))
			if err != nil {
				t.Fatal(err)
			}
			start(deadline(t), s, []byte("x"), func(pbftclient.Result, error) {})
		}
		for _, f := range c.replicas[:2] { // the primary is sent all requests again, and the backup is asked about them
			f.stop()
			f.start()
			last := func(handle uint32) bool { return handle >= sessions-1 }
			f.next(deadline(t), func(m *wire.SessionRequest) bool {
				return slices.ContainsFunc(m.Groups, func(g wire.Group) bool { return g.Retry && last(g.Handle) }) ||
					slices.ContainsFunc(m.Outcomes, func(q wire.OutcomeQuery) bool { return last(q.Handle) })
			})
		}
	})
}

func TestEverythingConnectsAgain(t *testing.T) {
	t.Parallel()
	c := startFakes(t, 4)
	k := c.client(nil)
	submit(t, k, "before")
	for _, f := range c.replicas {
		f.stop()
	}
	got := make(chan error, 1)
	startOn(deadline(t), k, []byte("x"), func(_ pbftclient.Result, err error) { got <- err })
	for _, f := range c.replicas {
		f.start()
	}
	if err := <-got; err != nil {
		t.Fatal(err)
	}
	submit(t, k, "after")
}

func TestGroupsKeepTheClustersLimits(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		var mu sync.Mutex
		var sizes []int
		seen := map[uint64]bool{} // the client sends a late request again
		c.replicas[0].refuse = func(g *wire.Group) *wire.Refusal {
			mu.Lock()
			defer mu.Unlock()
			if first := g.Requests[0].Number; !seen[first] {
				sizes, seen[first] = append(sizes, len(g.Requests)), true
			}
			canonical := request.Group{Client: "c", Requests: g.Requests}
			if n := len(canonical.Append(nil)); len(g.Requests) > 1 && n > 4096 {
				t.Errorf("got a group of %d bytes, want at most 4096", n)
			}
			for i := 1; i < len(g.Requests); i++ {
				if g.Requests[i].Number <= g.Requests[i-1].Number {
					t.Errorf("number %d follows %d in a group, want ascending numbers", g.Requests[i].Number, g.Requests[i-1].Number)
				}
			}
			return nil
		}
		k := c.client(func(o *pbftclient.Options) { o.ClientID = "c" })
		s, err := k.Session("c")
		if err != nil {
			t.Fatal(err)
		}
		c.connected()
		var wg sync.WaitGroup
		var calls []*pbftclient.Call
		for i := range 64 {
			op := []byte(strings.Repeat("x", i*i%3000)) // some fill a group alone
			wg.Add(1)
			calls = append(calls, &pbftclient.Call{Op: op, Tag: i, Done: func(call *pbftclient.Call) {
				defer wg.Done()
				if call.Err != nil || string(call.Result.Value) != string(resultOf(call.Op)) {
					t.Errorf("operation %d failed or has the wrong result: %v", call.Tag, call.Err)
				}
			}})
		}
		s.Start(deadline(t), calls...)
		wg.Wait()
		mu.Lock()
		defer mu.Unlock()
		if most := slices.Max(sizes); most > 16 || len(sizes) > 40 {
			t.Errorf("got groups of %v requests, want at most 40 groups of at most 16", sizes)
		}
	})
}

func TestOperationsThatNoReplicaWouldAcceptAreRefusedAtOnce(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		k := c.client(nil)
		var refused *pbftclient.RefusedError
		if _, err := k.Submit(deadline(t), make([]byte, 10_001)); !errors.As(err, &refused) ||
			refused.Message != "the operation of 10001 bytes exceeds the limit of 10000" {
			t.Errorf("an oversized operation: got %v, want a RefusedError that names the limit", err)
		}
		s, _ := k.Session("a")
		if _, err := s.SubmitNumber(deadline(t), 1<<53, nil); !errors.As(err, &refused) {
			t.Errorf("SubmitNumber with number 2^53: got %v, want a RefusedError", err)
		}
		if _, err := s.Outcome(deadline(t), 1<<53); !errors.As(err, &refused) {
			t.Errorf("Outcome with number 2^53: got %v, want a RefusedError", err)
		}
		submit(t, k, "x") // the client still works
	})
}

func TestOutstandingNumbersStayWithinTheWindow(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		c.info.ClientWindow = 4
		hold := true
		c.replicas[0].refuse = func(g *wire.Group) *wire.Refusal { return nil }
		for _, f := range c.replicas {
			f.say = func(m *wire.SessionResponse) bool { return !hold }
		}
		k := c.client(nil)
		s, _ := k.Session("a")
		got := make(chan error, 10)
		started := make(chan struct{})
		go func() {
			defer close(started)
			for range 10 {
				start(deadline(t), s, []byte("x"), func(_ pbftclient.Result, err error) { got <- err })
			}
		}()
		c.replicas[1].next(deadline(t), func(m *wire.SessionRequest) bool { // wait for the retry of a full window
			return hasRetry(m) && len(m.Groups[0].Requests) == 4
		})
		if n := c.executed(); n != 4 {
			t.Errorf("%d requests were sent, but the window is 4", n)
		}
		c.do(func() { hold = false })
		for range 10 {
			if err := <-got; err != nil {
				t.Error(err)
			}
		}
		<-started
	})
}

func TestAFullWindowWaitsForItsContext(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		c.info.ClientWindow = 1
		for _, f := range c.replicas {
			f.say = func(*wire.SessionResponse) bool { return false }
		}
		k := c.client(nil)
		ctx, cancel := context.WithCancel(t.Context())
		got := make(chan error, 1)
		startOn(t.Context(), k, []byte("first"), func(_ pbftclient.Result, err error) { got <- err })
		c.replicas[1].next(deadline(t), hasRetry)
		cancel()
		if _, err := k.Submit(ctx, []byte("second")); !errors.Is(err, pbftclient.ErrNotSent) ||
			!errors.Is(err, context.Canceled) {
			t.Errorf("the call that waited for the window: got %v, want ErrNotSent and Canceled", err)
		}
		_ = k.Close()
		if err := <-got; !errors.Is(err, pbftclient.ErrClosed) {
			t.Errorf("the call that was pending at Close: got %v, want ErrClosed", err)
		}
	})
}

func TestAnUnknownOutcomeUsesItsNumberUp(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		silent := true
		for _, f := range c.replicas {
			f.say = func(*wire.SessionResponse) bool { return !silent }
		}
		k := c.client(func(o *pbftclient.Options) { o.ClientID = "me" })
		ctx, cancel := context.WithCancel(t.Context())
		errs := make(chan error, 1)
		go func() {
			_, err := k.Submit(ctx, []byte("first"))
			errs <- err
		}()
		c.replicas[2].next(deadline(t), hasRetry)
		cancel()
		var unknown *pbftclient.UnknownError
		if err := <-errs; !errors.As(err, &unknown) || !errors.Is(err, pbftclient.ErrOutcomeUnknown) ||
			unknown.Client != "me" {
			t.Fatalf("got %v, want an UnknownError for the client id me", err)
		}
		c.do(func() { silent = false })
		if r := submit(t, k, "second"); r.Number <= unknown.Number {
			t.Errorf("the next request has number %d, want one above %d", r.Number, unknown.Number)
		}
		s, _ := k.Session("me")
		o, err := s.Outcome(deadline(t), unknown.Number)
		if err != nil || !o.Executed || string(o.Value) != "done first" {
			t.Errorf("outcome of the abandoned request: got %+v, %v; want its result", o, err)
		}
		if o, err = s.Outcome(deadline(t), 3); err != nil || o.Executed || o.Status != "NOT_EXECUTED" {
			t.Errorf("outcome of an unused number: got %+v, %v; want NOT_EXECUTED", o, err)
		}
	})
}

func TestANumberUsedByAnotherProgramIsNotAnswered(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		one, _ := c.client(nil).Session("shared")
		two, _ := c.client(nil).Session("shared")
		if _, err := one.SubmitNumber(deadline(t), 7, []byte("first")); err != nil {
			t.Fatal(err)
		}
		if r, err := one.SubmitNumber(deadline(t), 7, []byte("first")); err != nil || string(r.Value) != "done first" {
			t.Errorf("repeating the request: got %+v, %v; want the original result", r, err)
		}
		if _, err := two.SubmitNumber(deadline(t), 7, []byte("second")); !errors.Is(err, pbftclient.ErrNumberReused) {
			t.Errorf("another program's operation under the same number: got %v, want ErrNumberReused", err)
		}
	})
}

func TestResultsThatAreGoneAreVouchedForByDigest(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		stone := func(r *request.Result) {
			*r = request.Result{
				N: r.N, Number: r.Number, Status: r.Status, Tombstone: true,
				Digest: c.id.ValueDigest(r.Value), Size: uint64(len(r.Value)),
			}
		}
		for _, f := range c.replicas {
			f.say = func(m *wire.SessionResponse) bool {
				for i := range m.Singles {
					if r := &m.Singles[i].Result; r.Status == request.StatusOK && (f.index != 2 || r.N > 1) {
						stone(r)
					}
				}
				return len(m.Blocks) == 0
			}
		}
		k := c.client(nil)
		r, err := k.Submit(deadline(t), []byte("x"))
		for err == nil && !r.Gone { // replica 2 may be among the f+1 for the first batch
			if string(r.Value) != "done x" {
				t.Fatalf("got the result %q, want \"done x\"", r.Value)
			}
			r, err = k.Submit(deadline(t), []byte("x"))
		}
		digest := c.id.ValueDigest([]byte("done x"))
		if !errors.Is(err, pbftclient.ErrResultGone) || r.Size != 6 || r.Digest != digest || r.Value != nil {
			t.Fatalf("got %+v, %v; want only the digest and the size of the result", r, err)
		}
	})
}

func TestNothingIsSentWithoutMoreThanFReplicas(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		for _, f := range c.replicas[1:] {
			f.stop()
		}
		k := c.client(nil)
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			defer cancel()
			for limit := deadline(t); c.streams(0) == 0 && limit.Err() == nil; {
				time.Sleep(time.Millisecond)
			}
		}()
		_, err := k.Submit(ctx, []byte("x"))
		if !errors.Is(err, pbftclient.ErrNotSent) || !strings.Contains(err.Error(), "of 4 replicas connected, 3 needed") {
			t.Errorf("got %v, want ErrNotSent with the explanation that 2 replicas are needed", err)
		}
		if c.executed() != 0 {
			t.Error("a request was executed, although fewer than f+1 replicas were connected")
		}
	})
}

func TestOptionsThatCannotWorkAreRefused(t *testing.T) {
	for want, o := range map[string]pbftclient.Options{
		"got 0 replicas, but a cluster must have 1, or between 4 and 64": {},
		"got 3 replicas, but a cluster must have 1, or between 4 and 64": {Replicas: []string{"a:1", "b:1", "c:1"}},
		"replicas 1 and 3 have the same address b:1":                     {Replicas: []string{"a:1", "b:1", "c:1", "b:1"}},
		"the client id is 65 bytes long, but must have between 1 and 64 bytes": {
			Replicas: []string{"a:1"}, ClientID: strings.Repeat("x", 65),
		},
	} {
		if _, err := pbftclient.New(o); err == nil || err.Error() != "pbftclient: "+want {
			t.Errorf("got the error %v, want %s", err, want)
		}
	}
}

func TestRequestsThatEndUnsentLeaveNothingBehind(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		k := c.client(nil)
		submit(t, k, "introduces the cluster")
		for _, f := range c.replicas {
			f.stop()
		}
		s, _ := k.Session("a")
		for range 100 {
			ctx, cancel := context.WithCancel(t.Context())
			got := make(chan error, 1)
			start(ctx, s, []byte("never sent"), func(_ pbftclient.Result, err error) { got <- err })
			cancel()
			if err := <-got; !errors.Is(err, context.Canceled) {
				t.Fatalf("got %v, want context.Canceled", err)
			}
		}
		for _, f := range c.replicas {
			f.start()
		}
		submit(t, k, "x")
		if n := c.executed(); n != 2 {
			t.Errorf("%d requests were executed, want 2", n)
		}
	})
}

func TestAReplicaThatOnlyListensIsNotAskedToRelay(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		c.replicas[0].stop()
		c.replicas[1].introduce = func(i *wire.ServerInfo) { i.Normal = false }
		k := c.client(func(o *pbftclient.Options) { o.Retry = 0 })
		c.connected()
		submit(t, k, "x")
		c.replicas[2].next(deadline(t), hasGroups)
	})
}
