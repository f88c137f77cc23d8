//go:build linux

package diff

import (
	"context"
	"flag"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

var deletedKeys = flag.Int("deleted-keys", 1_000_000, "the number of keys that BenchmarkDeletions deletes")

// shortTTL is the TTL, in seconds, of the leases that must survive a deletion.
const shortTTL = 5

// BenchmarkDeletions deletes a million watched keys, first in etcd and then in a cluster with keys. It fails unless the
// cluster pauses other callers for less time than etcd does, and keeps their leases. Run it with -benchtime 1x, on an
// idle machine.
func BenchmarkDeletions(b *testing.B) {
	for name, run := range map[string]func(rangeBench) time.Duration{
		"range": func(b rangeBench) time.Duration {
			b.fill(clientv3.NoLease)
			return b.deleteWatched(b.deleteRange)
		},
		"revoke": func(b rangeBench) time.Duration {
			lease := b.grant(b.client, 3600)
			b.fill(lease)
			return b.deleteWatched(func() error {
				_, err := b.client.Revoke(b.Context(), lease)
				return err
			})
		},
	} {
		b.Run(name, func(b *testing.B) {
			var reference time.Duration
			b.Run("etcd", func(b *testing.B) { reference = run(onEtcd(b, *deletedKeys, true)) })
			b.Run("pbft", func(b *testing.B) {
				c := cluster.Start(b, cluster.Options{DefaultThreads: true})
				c.ChangeAndRestart()
				checkPause(b, run(onCluster(b, c, *deletedKeys)), reference)
			})
		})
	}
}

func checkPause(b *testing.B, pause, reference time.Duration) {
	if reference == 0 {
		b.Error("etcd's pause was not measured; select its benchmark too")
	} else if pause >= reference {
		b.Errorf("the deletion paused other callers for %v, want less than etcd's %v", pause, reference)
	}
}

func (b rangeBench) deleteRange() error {
	_, err := b.client.Delete(b.Context(), "dir/", clientv3.WithPrefix())
	return err
}

// deleteWatched measures a call that deletes all keys, until a watch has received their events. It returns the longest
// wait of a light caller, and fails if a lease that is being renewed through one of the proxies ends.
func (b rangeBench) deleteWatched(call func() error) time.Duration {
	deletions := cluster.Client(b, b.client.Endpoints()[0]).
		Watch(b.Context(), "dir/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-deletions
	for _, proxy := range b.proxies {
		check := b.holdLease(proxy)
		defer check()
	}
	return b.besideLightCallers("delete", func() {
		if err := call(); err != nil {
			b.Error(err)
		} else if r := <-deletions; len(r.Events) != b.keys {
			b.Errorf("the watch got %d events and the error %v", len(r.Events), r.Err())
		}
	})
}

// holdLease keeps a short lease alive through a proxy, until check is called. That function fails the benchmark if the
// lease has expired, or if etcd's client has given it up for lack of answers.
func (b rangeBench) holdLease(proxy string) (check func()) {
	ctx, cancel := context.WithCancel(b.Context())
	holder := cluster.Client(b, proxy)
	lease := b.grant(holder, shortTTL)
	renewals, err := holder.KeepAlive(ctx, lease)
	if err != nil {
		b.Fatal(err)
	}
	lost := make(chan bool, 1)
	go func() {
		for open := true; open; {
			_, open = <-renewals
		}
		lost <- ctx.Err() == nil
	}()
	return func() {
		r, err := holder.TimeToLive(ctx, lease)
		cancel()
		if <-lost || err != nil || r.TTL < 0 {
			b.Errorf("the lease that was renewed through %s was lost; its state is %v, and the error %v", proxy, r, err)
		}
	}
}

func (b rangeBench) grant(client *clientv3.Client, ttl int64) clientv3.LeaseID {
	lease, err := client.Grant(b.Context(), ttl)
	if err != nil {
		b.Fatal(err)
	}
	return lease.ID
}
