//go:build !quick

package integration_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func session(t *testing.T, k *pbftclient.Client, id string) *pbftclient.Session {
	t.Helper()
	s, err := k.Session(id)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestAChosenNumberCanBeUsedForOnlyOneOperation(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		for program := range 2 { // the second program must get the same answers as the first
			s := session(t, dial(t, c), "shop")
			for range 2 {
				r, err := s.SubmitNumber(deadline(t), 1, []byte("pay 5"))
				if err != nil || string(r.Value) != "0" {
					t.Errorf("program %d: got %q, %v; want the original result", program, r.Value, err)
				}
			}
			if r, err := s.SubmitNumber(deadline(t), 1, []byte("pay 700")); !errors.Is(err, pbftclient.ErrNumberReused) {
				t.Errorf("program %d reused the number for another operation: got %q, %v; want ErrNumberReused",
					program, r.Value, err)
			}
		}
		sameDumps(t, c, []int{0}, 1)
	})
}

func TestTheResultOfSubmitIsStoredUnderItsNumber(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		first, err := session(t, dial(t, c), "shop").Submit(deadline(t), []byte("pay 5"))
		if err != nil {
			t.Fatal(err)
		}
		s := session(t, dial(t, c), "shop") // the session of another program
		if r, err := s.SubmitNumber(deadline(t), first.Number, []byte("pay 5")); err != nil || r.N != first.N ||
			string(r.Value) != string(first.Value) {
			t.Errorf("the same operation: %+v, %v, want %+v", r, err, first)
		}
		if r, err := s.SubmitNumber(deadline(t), first.Number,
			[]byte("pay 700")); !errors.Is(err, pbftclient.ErrNumberReused) {
			t.Errorf("a different operation: got %q, %v; want ErrNumberReused", r.Value, err)
		}
	})
}

func TestAPossiblyExecutedRequestIsNeverReportedAsNotExecuted(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		s := session(t, dial(t, c), "shop")
		for _, number := range []uint64{1, 5000} {
			if _, err := s.SubmitNumber(deadline(t), number, []byte("pay 5")); err != nil {
				t.Fatal(err)
			}
		}
		sameDumps(t, c, []int{0, 1, 2, 3}, 2) // otherwise two lagging replicas could still know the result
		o, err := s.Outcome(deadline(t), 1)
		if !errors.Is(err, pbftclient.ErrExpired) || o.Status != "EXPIRED" ||
			!strings.Contains(err.Error(), "may have been executed") {
			t.Errorf("outcome of an expired number: got %+v, %v; want EXPIRED and ErrExpired", o, err)
		}
		if o, err := s.Outcome(deadline(t), 4999); err != nil || o.Status != "NOT_EXECUTED" {
			t.Errorf("outcome of an unused number: got %+v, %v; want NOT_EXECUTED", o, err)
		}
	})
}

func TestProgramsShareAClientID(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		const programs, each = 8, 5
		var wg sync.WaitGroup
		for i := range programs {
			s := session(t, dial(t, c), "cron")
			wg.Go(func() {
				for j := range each {
					if _, err := submitShared(deadline(t), s, []byte("the same for all")); err != nil {
						t.Errorf("program %d, operation %d: %v", i, j, err)
					}
				}
			})
		}
		wg.Wait()
		sameDumps(t, c, []int{0}, programs*each)
	})
}

func TestASharedClientIDNeedsAllButFReplicas(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		for _, f := range c.replicas[2:] {
			f.stop()
		}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err := submitShared(ctx, session(t, c.client(nil), "cron"), []byte("x"))
		if !errors.Is(err, pbftclient.ErrNotSent) || !strings.Contains(err.Error(), "before enough replicas answered") ||
			!strings.Contains(err.Error(), "3 needed") {
			t.Errorf("got %v, want ErrNotSent with the explanation that 3 replicas are needed", err)
		}
	})
}

func TestReplicasThatLagHideNoUsedNumber(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		const used = 1_000_000
		if _, err := session(t, c.client(nil), "cron").SubmitNumber(deadline(t), used, []byte("x")); err != nil {
			t.Fatal(err)
		}
		c.replicas[3].stop()
		c.do(func() {
			for _, f := range c.replicas[1:3] {
				asked := false
				f.tells = func(next uint64) uint64 {
					if !asked {
						asked, next = true, 5
					}
					return next
				}
			}
		})
		if r, err := submitShared(deadline(t), session(t, c.client(nil), "cron"), []byte("y")); err != nil ||
			r.Number <= used {
			t.Errorf("SubmitShared returned number %d, %v; want a number above the one already used", r.Number, err)
		}
	})
}

func TestAClockThatWasAheadLocksNobodyOut(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		ahead := uint64(time.Now().Add(time.Hour).UnixMicro())
		if _, err := session(t, dial(t, c), "shop").SubmitNumber(deadline(t), ahead, []byte("x")); err != nil {
			t.Fatal(err)
		}
		if r, err := session(t, dial(t, c), "shop").Submit(deadline(t), []byte("x")); err != nil || r.Number <= ahead {
			t.Errorf("Submit returned number %d, %v; want a number above the one already used", r.Number, err)
		}
		if r, err := submitShared(deadline(t), session(t, dial(t, c), "shop"), []byte("x")); err != nil || r.Number <= ahead {
			t.Errorf("SubmitShared returned number %d, %v; want a number above the one already used", r.Number, err)
		}
	})
}

// After Submit has given up without a reply, submitting the same operation under the same number returns the result.
func TestAnAbandonedRequestIsSentAgain(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		for _, f := range c.replicas {
			f.say = func(*wire.SessionResponse) bool { return false }
		}
		k := c.client(nil)
		ctx, cancel := context.WithCancel(t.Context())
		got := make(chan error, 1)
		startOn(ctx, k, []byte("pay 5"), func(_ pbftclient.Result, err error) { got <- err })
		c.replicas[0].next(deadline(t), hasGroups)
		cancel()
		var unknown *pbftclient.UnknownError
		if err := <-got; !errors.As(err, &unknown) {
			t.Fatal(err)
		}
		c.do(func() {
			for _, f := range c.replicas {
				f.say = nil
			}
		})
		s := session(t, k, k.ID())
		if r, err := s.SubmitNumber(deadline(t), unknown.Number, []byte("pay 5")); err != nil ||
			string(r.Value) != "done pay 5" {
			t.Errorf("the same operation: got %q, %v; want the original result", r.Value, err)
		}
		if r, err := s.SubmitNumber(deadline(t), unknown.Number,
			[]byte("pay 700")); !errors.Is(err, pbftclient.ErrNumberReused) {
			t.Errorf("a different operation: got %q, %v; want ErrNumberReused", r.Value, err)
		}
		c.do(func() {
			for _, f := range c.replicas[1:] { // a single replica that remembers is not enough, since it may lie
				f.forgets = true
			}
		})
		if r, err := s.Send(deadline(t), unknown.ID(), []byte("pay 5")); err != nil || string(r.Value) != "done pay 5" {
			t.Errorf("the request's id after the operation was forgotten: got %q, %v; want the original result", r.Value, err)
		}
		s = session(t, c.client(nil), k.ID()) // Another program has only the number to go by.
		if r, err := s.SubmitNumber(deadline(t), unknown.Number, []byte("pay 5")); !errors.Is(err, pbftclient.ErrExpired) {
			t.Errorf("after the operation was forgotten: got %q, %v; want ErrExpired", r.Value, err)
		}
	})
}

// A replica sends unsolicited replies to only some of the programs, but answers every program that asks.
func TestManyProgramsSendTheSameRequest(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		var wg sync.WaitGroup
		for i := range 10 {
			s := session(t, c.client(nil), "leader")
			wg.Go(func() {
				if r, err := s.SubmitNumber(deadline(t), 7, []byte("elect")); err != nil || string(r.Value) != "done elect" {
					t.Errorf("program %d: got %q, %v; want the result of the shared request", i, r.Value, err)
				}
			})
		}
		wg.Wait()
		if n := c.executed(); n != 1 {
			t.Errorf("%d requests were executed, want 1", n)
		}
	})
}

func TestNumbersOfDifferentOperationsRunSideBySide(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		s := session(t, c.client(nil), "shop")
		var wg sync.WaitGroup
		for i := range 50 {
			wg.Go(func() {
				op := fmt.Sprint("op ", i/2) // pairs of requests have the same operation, and so share a session
				if r, err := s.SubmitNumber(deadline(t), uint64(i), []byte(op)); err != nil || string(r.Value) != "done "+op {
					t.Errorf("number %d: got %q, %v; want the result of its own operation", i, r.Value, err)
				}
			})
		}
		wg.Wait()
	})
}
