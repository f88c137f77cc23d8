//go:build linux

package diff

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// BenchmarkDeletions deletes a million watched keys in different ways, beside light callers. The cluster has keys,
// has changed its members and has been restarted. It fails if a light caller waits more than 200 ms. Run it with
// -benchtime 1x, on an idle machine.
func BenchmarkDeletions(b *testing.B) {
	b.Run("one-name", func(b *testing.B) { benchmarkDeletions(b, false) })
	b.Run("two-names", func(b *testing.B) { benchmarkDeletions(b, true) })
}

func benchmarkDeletions(b *testing.B, neighbour bool) {
	all := clientv3.OpDelete("dir/", clientv3.WithPrefix())
	inTxn := clientv3.OpTxn(nil, []clientv3.Op{all, clientv3.OpPut("log", "")}, nil)
	for _, c := range []struct {
		name   string
		leases int
		op     clientv3.Op
	}{
		{"leased", 1, all},
		{"txn", 0, inTxn},
		{"leased-txn", 1, inTxn},
		{"alternating-leases", 10_000, inTxn},
		{"prev-kv", 0, clientv3.OpDelete("dir/", clientv3.WithPrefix(), clientv3.WithPrevKV())},
	} {
		b.Run(c.name, func(b *testing.B) {
			_, r := startUsedCluster(b, neighbour)
			r.fill(r.grant(c.leases, 3600)...)
			r.deleteWatched("delete", r.do(c.op))
		})
	}
	b.Run("watched-ranges", func(b *testing.B) {
		_, r := startUsedCluster(b, neighbour)
		r.fill()
		watcher, size := cluster.Client(b, r.client.Endpoints()[0]), r.keys/20
		for i := 0; i < r.keys; i += size {
			<-watcher.Watch(b.Context(), r.key(i), clientv3.WithRange(r.key(i+size)), clientv3.WithCreatedNotify())
		}
		r.deleteWatched("delete", r.do(all))
	})
	b.Run("many-watchers", func(b *testing.B) {
		_, r := startUsedCluster(b, neighbour)
		r.fill()
		for range 8 { // These streams are not read, so that decoding their events does not slow down the light callers.
			conn := cluster.Client(b, r.client.Endpoints()[0]).ActiveConnection()
			stream, err := pb.NewWatchClient(conn).Watch(b.Context())
			if err != nil {
				b.Fatal(err)
			}
			q := &pb.WatchCreateRequest{Key: all.KeyBytes(), RangeEnd: all.RangeBytes()}
			// If sending fails, Recv returns the error.
			_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: q}})
			if _, err := stream.Recv(); err != nil {
				b.Fatal(err)
			}
		}
		r.deleteWatched("delete", r.do(all))
	})
	b.Run("spaces", func(b *testing.B) {
		c, r := startUsedCluster(b, neighbour)
		c.Administer("space", "set", "l", "--write", "proxy,neighbour", "--quota", "8MiB")
		for i := range 10 {
			c.Administer("space", "set", fmt.Sprintf("dir/%023d", i), "--write", "proxy", "--quota", "16MiB")
		}
		r.fill(r.grant(100, 3600)...)
		r.besideLightCallers("compare", r.compare)
		r.deleteWatched("delete", r.do(clientv3.OpDelete(r.key(0), clientv3.WithRange(r.key(r.keys-1)+"\x00"))))
	})
	for i, name := range []string{"revoke", "revoke-every-other-key"} {
		b.Run(name, func(b *testing.B) {
			_, r := startUsedCluster(b, neighbour)
			leases, store := r.grant(i+1, 3600), r
			store.keys *= len(leases)
			store.fill(leases...)
			r.deleteWatched("delete", func() error {
				_, err := r.client.Revoke(b.Context(), leases[0])
				return err
			})
		})
	}
	b.Run("expire", func(b *testing.B) {
		_, r := startUsedCluster(b, neighbour)
		lease, holder := r.grant(1, 5)[0], clientv3.NewLease(r.client)
		if _, err := holder.KeepAlive(b.Context(), lease); err != nil {
			b.Fatal(err)
		}
		r.fill(lease)
		r.deleteWatched("delete", holder.Close)
	})
}

func startUsedCluster(b *testing.B, neighbour bool) (*cluster.Cluster, rangeBench) {
	c := cluster.Start(b, cluster.Options{DefaultThreads: true})
	c.ChangeAndRestart()
	p := c.StartProxy()
	r := rangeBench{b, cluster.Client(b, p.Addr), 1_000_000, p.Cmd.Process.Pid, nil, maxLightWait}
	other := c.StartProxyAs("neighbour")
	if neighbour {
		r.neighbour = cluster.Client(b, other.Addr)
	} else {
		other.Kill()
	}
	return c, r
}

func (b rangeBench) grant(n int, ttl int64) []clientv3.LeaseID {
	var group sync.WaitGroup
	leases := make([]clientv3.LeaseID, n)
	for part := range slices.Chunk(leases, n/256+1) {
		group.Go(func() {
			for i := range part {
				lease, err := b.client.Grant(b.Context(), ttl)
				if err != nil {
					b.Error(err)
					return
				}
				part[i] = lease.ID
			}
		})
	}
	group.Wait()
	return leases
}

func (b rangeBench) do(o clientv3.Op) func() error {
	return func() error {
		_, err := b.client.Do(b.Context(), o)
		return err
	}
}
