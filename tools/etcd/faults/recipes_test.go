//go:build linux

package faults

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// sessionTTL is the lifetime of a lease, in seconds. It is long enough that no lease expires on a slow machine.
const sessionTTL = 3600

// A recipe is one way to increment a counter without losing an update.
type recipe struct {
	name      string
	increment func(ctx context.Context, r *recipe, s *concurrency.Session) error
	// done counts the increments that have succeeded, and failed those that may or may not have.
	done, failed atomic.Int64
	inside       atomic.Int32 // inside counts the workers that believe that they hold the lock.
}

// recipes is a load that uses clientv3's concurrency package.
type recipes struct {
	t       *testing.T
	client  *clientv3.Client
	all     []*recipe
	stopped atomic.Bool
	workers sync.WaitGroup
}

func startRecipes(t *testing.T, endpoints []string) load {
	l := &recipes{t: t, client: cluster.Client(t, endpoints...), all: []*recipe{
		{name: "mutex", increment: underMutex}, {name: "election", increment: asLeader}, {name: "stm", increment: inMemory},
	}}
	for _, r := range l.all {
		for _, endpoint := range endpoints {
			client := cluster.Client(t, endpoint)
			l.workers.Go(func() { l.work(client, r) })
		}
	}
	t.Cleanup(l.stop)
	return l
}

func (l *recipes) stop() {
	l.stopped.Store(true)
	l.workers.Wait()
}

// work increments a counter, in a new session each time. Revoking the session's lease releases whatever it holds.
func (l *recipes) work(client *clientv3.Client, r *recipe) {
	ctx := l.t.Context()
	for !l.stopped.Load() && ctx.Err() == nil {
		s, err := concurrency.NewSession(client, concurrency.WithTTL(sessionTTL), concurrency.WithContext(ctx))
		if err == nil {
			err = r.increment(ctx, r, s)
			if err == nil {
				r.done.Add(1)
			} else {
				r.failed.Add(1)
			}
			for isOutage(s.Close()) {
				time.Sleep(pace)
			}
		}
		if err != nil && !isOutage(err) && ctx.Err() == nil {
			l.t.Errorf("%s: %v", r.name, err)
			return
		}
	}
}

func underMutex(ctx context.Context, r *recipe, s *concurrency.Session) error {
	m := concurrency.NewMutex(s, "lock")
	if err := m.Lock(ctx); err != nil {
		return err
	}
	return r.incrementAlone(ctx, s.Client(), m.IsOwner())
}

func asLeader(ctx context.Context, r *recipe, s *concurrency.Session) error {
	e := concurrency.NewElection(s, "leader")
	if err := e.Campaign(ctx, "candidate"); err != nil {
		return err
	}
	leader, err := e.Leader(ctx)
	if err != nil {
		return err
	}
	if got := string(leader.Kvs[0].Key); got != e.Key() {
		return fmt.Errorf("%s has won the election, but the leader is %s", e.Key(), got)
	}
	return r.incrementAlone(ctx, s.Client(), clientv3.Compare(clientv3.CreateRevision(e.Key()), "=", e.Rev()))
}

// incrementAlone increments the counter, relying on mutual exclusion. The comparison, holds, only keeps a write with an
// unknown outcome from taking effect after the lock has passed to another worker.
func (r *recipe) incrementAlone(ctx context.Context, client *clientv3.Client, holds clientv3.Cmp) error {
	defer r.inside.Add(-1)
	if r.inside.Add(1) > 1 {
		return fmt.Errorf("two workers hold the %s", r.name)
	}
	count, err := r.count(ctx, client)
	if err != nil {
		return err
	}
	written, err := client.Txn(ctx).If(holds).Then(clientv3.OpPut(r.name, strconv.FormatInt(count+1, 10))).Commit()
	if err == nil && !written.Succeeded {
		return fmt.Errorf("a worker has lost the %s", r.name)
	}
	return err
}

func inMemory(ctx context.Context, r *recipe, s *concurrency.Session) error {
	_, err := concurrency.NewSTM(s.Client(), func(m concurrency.STM) error {
		count, err := strconv.Atoi("0" + m.Get(r.name))
		m.Put(r.name, strconv.Itoa(count+1))
		return err
	}, concurrency.WithAbortContext(ctx))
	return err
}

func (r *recipe) count(ctx context.Context, client *clientv3.Client) (int64, error) {
	got, err := client.Get(ctx, r.name)
	if err != nil || len(got.Kvs) == 0 {
		return 0, err
	}
	return strconv.ParseInt(string(got.Kvs[0].Value), 10, 64)
}

func (l *recipes) progress() {
	l.t.Helper()
	for _, r := range l.all {
		awaitMore(l.t, &r.done, callsPerFault/30)
	}
}

func (l *recipes) verify() {
	l.stop()
	for _, r := range l.all {
		var count int64
		cluster.Await(l.t, func() (err error) {
			count, err = r.count(l.t.Context(), l.client)
			return err
		})
		done, failed := r.done.Load(), r.failed.Load()
		if count < done || count > done+failed {
			l.t.Errorf("%s: the counter is %d after %d increments and %d with an unknown outcome", r.name, count, done, failed)
		}
		l.t.Logf("%s: %d increments, %d with an unknown outcome", r.name, done, failed)
	}
}
