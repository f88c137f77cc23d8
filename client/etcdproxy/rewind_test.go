//go:build !quick

package etcdproxy

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// sealAndLose runs a function, and then seals the cluster with the data that it had before.
func (l *lab) sealAndLose(doomed func()) {
	time.Sleep(time.Second) // All replicas must have executed the same batches.
	l.Stop()
	earlier := l.t.TempDir()
	for i := range l.Config.Nodes {
		if err := os.CopyFS(filepath.Join(earlier, fmt.Sprint(i)), os.DirFS(l.DataDir(i))); err != nil {
			l.t.Fatal(err)
		}
	}

	l.RestartAll()
	doomed()
	l.Stop()

	next := *l.Config
	next.Epoch++
	next.DataDir = l.t.TempDir()
	var votes []string
	for i := range next.Nodes {
		o := replica.SealOptions{Dir: filepath.Join(earlier, fmt.Sprint(i)), Config: &next, Index: i}
		votes = append(votes, must(replica.Seal(o))(l.t).Vote)
	}
	next.Sealed = votes
	l.Config = &next
	l.RestartAll()
}

func TestASealThatLosesRevisionsEndsTheWatchesAndServesNewOnes(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		const settings = "state_machine: etcd\nview_change_timeout: 2\nckpt_interval: 8\ndurability: disk"
		l := &lab{Cluster: replicatest.StartOn(t, t.TempDir(), 4, settings), t: t}
		p := l.start()
		kept := p.put("k", "kept")

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		var old pb.Watch_WatchClient
		l.sealAndLose(func() {
			old = p.watch(ctx, &pb.WatchCreateRequest{Key: []byte("k")})
			for range 20 {
				lost := p.put("k", "lost")
				wantRevisions(t, old, lost, lost)
			}
		})

		if r := must(old.Recv())(t); !r.Canceled || r.CompactRevision != kept {
			t.Errorf("the watch got %v, want to be cancelled as compacted at revision %d", r, kept)
		}

		fresh := p.watch(ctx, &pb.WatchCreateRequest{Key: []byte("k")})
		for want := kept + 1; want < kept+4; want++ {
			p.put("k", "new")
			wantRevisions(t, fresh, want, want)
		}
	})
}
