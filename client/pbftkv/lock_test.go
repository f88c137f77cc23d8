//go:build !quick

package pbftkv_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/log"
)

// shortest is the least time to live that the default settings allow, and shortestSafe is what its holder counts on.
const (
	shortest     = 19500 * time.Millisecond
	shortestSafe = 7250 * time.Millisecond
)

var short = pbftkv.LockOptions{TTL: shortest}

// A tampered client passes each write through a function, which may delay it or hide its outcome.
type tampered struct {
	*pbftclient.Client
	submit func(ctx context.Context, op []byte) (pbftclient.Result, error)
}

func (c tampered) Submit(ctx context.Context, op []byte) (pbftclient.Result, error) {
	return c.submit(ctx, op)
}

func lockClient(t *testing.T) *pbftclient.Client {
	return start(t, true, "max_drift", "5").Client("alice")
}

func mustLock(t *testing.T, store *pbftkv.Store, o pbftkv.LockOptions) *pbftkv.Lock {
	t.Helper()
	l, err := store.Lock(t.Context(), "lock", o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Unlock(t.Context()) })
	return l
}

func wantIs(t *testing.T, err, target error) {
	t.Helper()
	if !errors.Is(err, target) {
		t.Errorf("got %v, want %v", err, target)
	}
}

func TestALockRenewsItselfWhileItsWaitersWriteNothing(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		ctx, client := t.Context(), lockClient(t)
		first := mustLock(t, pbftkv.New(client), short)

		var writes atomic.Int64
		count := func(ctx context.Context, op []byte) (pbftclient.Result, error) {
			writes.Add(1)
			return client.Submit(ctx, op)
		}
		waiting := pbftkv.New(tampered{Client: client, submit: count})
		_, err := waiting.TryLock(ctx, "lock", short)
		wantIs(t, err, pbftkv.ErrLocked)

		time.Sleep(shortest)
		patience, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		var waiters sync.WaitGroup
		for range 100 {
			waiters.Go(func() {
				_, err := waiting.Lock(patience, "lock", short)
				wantIs(t, err, pbftkv.ErrLocked)
				wantIs(t, err, context.DeadlineExceeded)
			})
		}
		waiters.Wait()
		want(t, results(first.Held(), first.Fence(), writes.Load()), true, 1, 0)

		var released time.Time
		waiters.Go(func() {
			time.Sleep(time.Second)
			released = time.Now()
			want(t, results(first.Unlock(first.Context()), first.Held(), first.Unlock(ctx)), nil, false, nil)
		})
		second := mustLock(t, waiting, short)
		waiters.Wait()
		want(t, results(second.Fence(), time.Since(released) < time.Second), 2, true)
		want(t, results(waiting.Get(ctx, "lock/fence")), []byte("2"), true, nil)
		want(t, results(waiting.Get(ctx, "lock")), []byte(second.Token()), true, nil)
	})
}

func TestAHolderCountsFromWhenItsLastWriteWasSent(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		client := lockClient(t)
		var sent []time.Time
		store := pbftkv.New(tampered{Client: client, submit: func(ctx context.Context, op []byte) (pbftclient.Result, error) {
			if bytes.Contains(op, []byte("delete")) {
				return client.Submit(ctx, op)
			}

			// One renewal is answered slowly, and the next too late.
			sent = append(sent, time.Now())
			r, err := client.Submit(ctx, op)
			time.Sleep([]time.Duration{0, 2 * time.Second, 5 * time.Second}[len(sent)-1])
			return r, err
		}})

		l := mustLock(t, store, short)
		<-l.Context().Done()
		lost := time.Now()
		time.Sleep(time.Second)

		want(t, results(l.Held(), l.Remaining()), false, time.Duration(0))
		wantIs(t, context.Cause(l.Context()), pbftkv.ErrLockLost)
		wantIs(t, l.Unlock(t.Context()), pbftkv.ErrLockLost)
		want(t, results(lost.Sub(sent[1])), shortestSafe)
	})
}

func TestTheDefaultTimeToLiveGrowsWithTheMargin(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		const safe = 22750 * time.Millisecond
		for maxDrift, ttl := range map[string]string{"5": "35", "20": "65"} {
			client := start(t, false, "max_drift", maxDrift).Client("alice")
			var written []byte
			var sent time.Time
			note := func(ctx context.Context, op []byte) (pbftclient.Result, error) {
				written = op
				sent = time.Now()
				return client.Submit(ctx, op)
			}

			l := mustLock(t, pbftkv.New(tampered{Client: client, submit: note}), pbftkv.LockOptions{})
			if !bytes.Contains(written, []byte(`"ttl_seconds":`+ttl+",")) {
				t.Errorf("with a max_drift of %s, the time to live is not %s s: %s", maxDrift, ttl, written)
			}
			if got := time.Since(sent) + l.Remaining(); got != safe {
				t.Errorf("with a max_drift of %s, the holder counts on %v, want %v", maxDrift, got, safe)
			}
			want(t, results(l.Unlock(t.Context())), nil)
		}
	})
}

func TestAFormerHolderLeavesItsSuccessorsLockAlone(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		ctx, store := t.Context(), pbftkv.New(lockClient(t))
		o := pbftkv.LockOptions{Counter: "count"}
		for _, notices := range []bool{false, true} {
			first := mustLock(t, store, o)
			want(t, results(store.Delete(ctx, "lock")), true, nil)
			second := mustLock(t, store, o)

			if notices {
				<-first.Context().Done()
				wantError(t, context.Cause(first.Context()), "deleted or overwritten")
			}
			wantIs(t, first.Unlock(ctx), pbftkv.ErrLockLost)
			want(t, results(second.Fence()-first.Fence(), second.Unlock(ctx)), 1, nil)
		}
		want(t, results(store.Get(ctx, "count")), []byte("4"), true, nil)
	})
}

func TestAnAttemptWithAnUnknownOutcomeIsReleased(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		client := lockClient(t)
		var unanswered atomic.Bool
		store := pbftkv.New(tampered{Client: client, submit: func(ctx context.Context, op []byte) (pbftclient.Result, error) {
			r, err := client.Submit(ctx, op)
			if unanswered.Swap(false) {
				<-ctx.Done()
				return pbftclient.Result{}, &pbftclient.UnknownError{Cause: ctx.Err()}
			}
			return r, err
		}})

		// A caller that gives up leaves the lock free.
		unanswered.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := store.Lock(ctx, "lock", short)
		wantIs(t, err, pbftclient.ErrOutcomeUnknown)
		want(t, results(store.Get(t.Context(), "lock")), []byte(nil), false, nil)

		// One that goes on does not wait for its own key to expire.
		unanswered.Store(true)
		began := time.Now()
		l := mustLock(t, store, short)
		want(t, results(l.Fence(), time.Since(began) < shortestSafe), 3, true)
	})
}

func TestALockThatCouldNotBeSafeIsRefused(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		ctx, store := t.Context(), pbftkv.New(lockClient(t))
		drifting := start(t, false, "max_drift", "20").Client("alice")
		session, _ := drifting.Session("bob")

		refuses := func(store *pbftkv.Store, key string, o pbftkv.LockOptions, text string) {
			t.Helper()
			_, err := store.Lock(ctx, key, o)
			wantIs(t, err, pbftclient.ErrInvalid)
			wantError(t, err, text)
		}
		refuses(store, "lock", pbftkv.LockOptions{TTL: shortest - 1}, "at least 19.5s")
		refuses(pbftkv.New(drifting), "lock", short, "at least 49.5s, got 19.5s")
		refuses(pbftkv.New(session), "lock", short, "at least 49.5s, got 19.5s")
		refuses(store.Once("task-17"), "lock", short, "no idempotency key")
		refuses(store, "", short, "1 to 256 bytes")
		refuses(store, "lock", pbftkv.LockOptions{Counter: "lock"}, "another key")
	})
}

func TestALockFailsAtOnceWhereThereCanBeNone(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		newLog := func() statemachine.StateMachine { return new(log.Log) }
		other := replicatest.StartApp(t, newLog, replicatest.Options{Settings: map[string]string{"max_drift": "5"}})
		for cluster, remedy := range map[*replicatest.Cluster]string{
			other: "--app kv",
			start(t, true, "max_drift", "5", "rules_version", "7"): "rules_version 8",
			start(t, true, "max_drift", "5", "rules_version", "4"): "rules_version 8",
		} {
			_, err := pbftkv.New(cluster.Client("alice")).Lock(t.Context(), "lock", short)
			wantError(t, err, remedy)
			wantIs(t, err, pbftclient.ErrInvalid)
		}
	})
}

func TestAClientsWaitersGetALockInOrderAndWithoutAPause(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		client := lockClient(t)
		first := mustLock(t, pbftkv.New(client), short)

		var waiters sync.WaitGroup
		for i := range 20 {
			waiters.Go(func() {
				l, err := pbftkv.New(client).Lock(t.Context(), "lock", short)
				if err != nil {
					t.Error(err)
					return
				}
				want(t, results(l.Fence(), l.Unlock(t.Context())), i+2, nil)
			})
			time.Sleep(time.Millisecond)
		}

		began := time.Now()
		want(t, results(first.Unlock(t.Context())), nil)
		again := mustLock(t, pbftkv.New(client), short)
		want(t, results(again.Fence(), time.Since(began) < 3*time.Second), 22, true)
		waiters.Wait()
	})
}

func TestAClientThatKeepsTakingALockMakesWayForOthers(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		client := lockClient(t)
		other := pbftkv.New(tampered{Client: client, submit: client.Submit})
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
		defer cancel()

		l := mustLock(t, pbftkv.New(client), short)
		var waiter sync.WaitGroup
		waiter.Go(func() {
			defer cancel()
			l, err := other.Lock(ctx, "lock", short)
			if err == nil {
				err = l.Unlock(ctx)
			}
			want(t, results(err), nil)
		})

		for ctx.Err() == nil {
			time.Sleep(2 * time.Second)
			want(t, results(l.Unlock(t.Context())), nil)
			l = mustLock(t, pbftkv.New(client), short)
		}
		waiter.Wait()
	})
}

// A deafened client gets no answers to its reads after a certain time.
type deafened struct {
	*pbftclient.Client
	from time.Time
}

func (c deafened) Read(ctx context.Context, op []byte) (pbftclient.Result, error) {
	if time.Now().Before(c.from) {
		return c.Client.Read(ctx, op)
	}
	<-ctx.Done()
	return pbftclient.Result{}, ctx.Err()
}

func TestAWaiterBlamesAHolderOnlyIfItHasSeenOneLately(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		client := lockClient(t)
		mustLock(t, pbftkv.New(client), short)
		store := pbftkv.New(deafened{Client: client, from: time.Now().Add(time.Second)})

		var waiters sync.WaitGroup
		for _, patience := range []time.Duration{9 * time.Second, 8 * time.Second, 2 * time.Second} {
			waiters.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				_, err := store.Lock(ctx, "lock", short)
				wantIs(t, err, context.DeadlineExceeded)
				want(t, results(errors.Is(err, pbftkv.ErrLocked)), patience == 2*time.Second)
			})
			time.Sleep(time.Millisecond)
		}
		waiters.Wait()
	})
}

func TestAWaiterIsToldTheLabelOfAHolderThatHasOne(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		cluster := start(t, true, "max_drift", "5")
		ctx, store := t.Context(), pbftkv.New(cluster.Client("alice@north/wëb 1"))
		l := mustLock(t, store, short)

		// The waiter has the holder's label, and must not take that token for one of its own.
		_, err := store.TryLock(ctx, "lock", short)
		if !errors.Is(err, pbftkv.ErrLocked) {
			t.Fatalf("a waiter has taken the lock of its sibling: %v", err)
		}
		wantError(t, err, `the lock "lock", and calls itself "alice@north/w_b_1"`)
		want(t, results(strings.HasPrefix(l.Token(), "alice@north/w_b_1:"), l.Unlock(ctx)), true, nil)

		for _, token := range []string{"ABC-DEF", "0f3a", ":x", "a\x1b[2J:x", "a\nb:x", strings.Repeat("a", 65) + ":x"} {
			want(t, results(store.Put(ctx, "lock", []byte(token))), nil)
			_, err := store.TryLock(ctx, "lock", short)
			want(t, results(err), `pbftkv: somebody else holds the lock "lock"`)
		}
	})
}

// warnings collects what a client logs about locks.
type warnings struct {
	mu    sync.Mutex
	lines []string
}

func (w *warnings) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if bytes.Contains(line, []byte("the lock")) {
		w.lines = append(w.lines, string(line))
	}
	return len(line), nil
}

func (w *warnings) all() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.lines)
}

func TestAHolderAndAWaiterSayThatTheClusterIsOutOfReach(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		cluster := start(t, false, "max_drift", "5")
		var logged warnings
		o := pbftclient.FromConfig(cluster.Config)
		o.Logger = slog.New(slog.NewTextHandler(&logged, nil))
		client, err := pbftclient.New(o)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = client.Close() }()

		store := pbftkv.New(client)
		l := mustLock(t, store, short)
		go func() { _, _ = store.Lock(t.Context(), "lock", short) }()
		time.Sleep(12 * time.Second)
		want(t, results(logged.all()), []string(nil))

		cluster.StopReplica(2)
		cluster.StopReplica(3)
		time.Sleep(25 * time.Second)
		const reason = "2 of 4 replicas connected, 3 needed"
		wantError(t, context.Cause(l.Context()), reason)

		lines := logged.all()
		if len(lines) != 2 {
			t.Fatalf("got %q, want one warning from each", lines)
		}
		for i, text := range []string{"will be lost unless it is renewed", "no quorum has answered for 10s"} {
			wantError(t, errors.New(lines[i]), text)
			wantError(t, errors.New(lines[i]), reason)
		}
	})
}
