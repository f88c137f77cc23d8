//go:build linux

package compat

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// floodTime exceeds Patroni's TTL, so a leader that cannot renew its lease during the flood loses it.
const floodTime = 26 * time.Second

func TestTwoPatroniClustersKeepTheirLeadersBesideAHostileTenant(t *testing.T) {
	patroni, bin := needPatroni(t)
	c, ctx := cluster.Start(t, cluster.Options{Settings: "max_state_bytes: 64 MiB"}), t.Context()
	tenant := func(name string) string {
		c.Administer("space", "set", "/service/"+name+"/", "--write", name, "--quota", "8MiB")
		return c.StartProxyAs(name).Addr
	}
	hostile := cluster.Client(t, tenant("hostile"))
	denied := func(_ any, err error) {
		t.Helper()
		if !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Errorf("got %v, want permission denied", err)
		}
	}
	var afterwards []func()
	for _, name := range []string{"north", "south"} {
		addr, key := tenant(name), "/service/"+name+"/leader"
		own, first := cluster.Client(t, addr), startPatroni(t, patroni, bin, name, "first", addr)
		first.awaitRole("primary")
		second := startPatroni(t, patroni, bin, name, "second", addr)
		second.awaitRole("replica")
		before, err := own.Get(ctx, key)
		check(t, err)
		lease := clientv3.LeaseID(before.Kvs[0].Lease)
		denied(hostile.Delete(ctx, key))
		denied(hostile.Delete(ctx, "", clientv3.WithPrefix()))
		denied(hostile.Txn(ctx).Then(clientv3.OpPut(key, "second")).Commit())
		denied(hostile.Put(ctx, "/service/hostile/leased", "", clientv3.WithLease(lease)))
		denied(hostile.Revoke(ctx, lease))
		denied(hostile.KeepAliveOnce(ctx, lease))
		denied(hostile.Compact(ctx, before.Header.Revision))
		afterwards = append(afterwards, func() {
			after, err := own.Get(ctx, key)
			check(t, err)
			if len(after.Kvs) != 1 || after.Kvs[0].CreateRevision != before.Kvs[0].CreateRevision ||
				strings.Contains(strings.ToLower(first.Log()), "demot") {
				t.Fatalf("%s has lost its leader: the lock was %v, and is %v", name, before.Kvs, after.Kvs)
			}
			_, err = own.Put(ctx, "/service/"+name+"/note", strings.Repeat("v", 100<<10))
			check(t, err)
			first.awaitResult("create table colours as select 'green' as name", "SELECT 1")
			second.awaitResult("select name from colours", "green")
		})
	}
	flood(t, hostile)
	for _, verify := range afterwards {
		verify()
	}
}

// flood sends new keys, new versions, leases and large reads as fast as the cluster answers them. It goes on for
// floodTime, or until it has reached its quota if that takes longer.
func flood(t *testing.T, hostile *clientv3.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), cluster.Patience)
	defer cancel()
	end := time.Now().Add(floodTime)
	var calls, full atomic.Int64
	count := func(_ any, err error) {
		if calls.Add(1); errors.Is(err, rpctypes.ErrNoSpace) {
			full.Add(1)
		}
	}
	value := strings.Repeat("v", 64<<10)
	kinds := []func(){
		func() { count(hostile.Put(ctx, fmt.Sprint("/service/hostile/", calls.Load()), value)) },
		func() { count(hostile.Put(ctx, "/service/hostile/same", value)) },
		func() { count(hostile.Grant(ctx, 3600)) },
		func() { count(hostile.Get(ctx, "", clientv3.WithPrefix())) },
		func() { count(hostile.Delete(ctx, "/service/", clientv3.WithPrefix())) },
	}
	var running sync.WaitGroup
	for i := range 8 * len(kinds) {
		running.Go(func() {
			for ctx.Err() == nil && (full.Load() == 0 || time.Now().Before(end)) {
				kinds[i%len(kinds)]()
			}
		})
	}
	running.Wait()
	t.Logf("the flood made %d calls, of which %d exceeded the quota", calls.Load(), full.Load())
	if full.Load() == 0 {
		t.Error("the flood never reached its quota")
	}
}
