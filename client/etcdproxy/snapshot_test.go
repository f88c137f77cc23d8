//go:build !quick

package etcdproxy

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// viewSnapshot saves a snapshot, and opens it.
func (r *running) viewSnapshot(view func(*bbolt.Tx)) {
	t := r.t
	stream := must(pb.NewMaintenanceClient(r.conn).Snapshot(t.Context(), &pb.SnapshotRequest{}))(t)
	file := must(os.Create(filepath.Join(t.TempDir(), "db")))(t)
	for part, err := stream.Recv(); !errors.Is(err, io.EOF); part, err = stream.Recv() {
		must(file.Write(must(part, err)(t).GetBlob()))(t)
	}
	db := must(bbolt.Open(file.Name(), 0, nil))(t)
	tx := must(db.Begin(false))(t)
	view(tx)
	must(0, errors.Join(tx.Rollback(), db.Close(), file.Close()))(t)
}

// etcd fills nine tenths of each page. The compaction makes the keys arrive out of the order of their revisions.
func TestASnapshotIsPackedAtLeastAsTightlyAsEtcdsOwn(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p := l.start()
		for revision := range 100 {
			var puts []*pb.RequestOp
			for i := range 100 {
				puts = append(puts, putOp(fmt.Sprintf("%0100d/%d", i, revision)))
			}
			must(p.Txn(t.Context(), &pb.TxnRequest{Success: puts}))(t)
		}
		must(p.Compact(t.Context(), &pb.CompactionRequest{Revision: 90}))(t)
		p.viewSnapshot(func(tx *bbolt.Tx) {
			s, size := tx.Bucket([]byte("key")).Stats(), must(os.Stat(tx.DB().Path()))(t).Size()
			if overhead := 8 * os.Getpagesize(); s.KeyN != 10_000 || int(size) > s.LeafInuse*10/9+overhead {
				t.Errorf("the file has %d bytes, of which its %d keys use %d", size, s.KeyN, s.LeafInuse)
			}
		})
	})
}

func TestAStoreThatDiscardsAllItsHistoryStillGivesASnapshot(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := &lab{Cluster: replicatest.Start(t, 4, "state_machine: etcd\nmax_state_bytes: 1 MiB"), t: t}
		p, revision := l.start(), int64(0)
		for i := range 8 {
			revision = p.put(fmt.Sprint(i), strings.Repeat("v", 110_000))
		}
		time.Sleep(5 * time.Second)
		p.viewSnapshot(func(tx *bbolt.Tx) {
			keys, compacted := tx.Bucket([]byte("key")).Stats().KeyN, tx.Bucket([]byte("meta")).Get([]byte("finishedCompactRev"))
			if keys != 8 || !bytes.Equal(compacted, revisionKey(revision+1, 0)) {
				t.Errorf("the snapshot of revision %d has %d keys, and is compacted at %x", revision, keys, compacted)
			}
		})
	})
}

func TestASlowLinkAddsNoTrafficToASnapshot(t *testing.T) {
	longtest.Slow(t)
	withLargeValues(t, func(t *testing.T, l *lab, p *running, _ *pb.WatchCreateRequest) {
		valuesFetched := func() int {
			before := l.clientBytes()
			stream := must(pb.NewMaintenanceClient(p.conn).Snapshot(t.Context(), &pb.SnapshotRequest{}))(t)
			for remaining := uint64(1); remaining > 0; {
				remaining = must(stream.Recv())(t).RemainingBytes
			}
			return (l.clientBytes() - before) / largeValue
		}
		usual := valuesFetched()
		for i := range l.Config.Nodes {
			testport.Shape(t, l.Addr(i), testport.Link{Delay: 10 * time.Millisecond, BytesPerSecond: 2 << 20})
		}
		if got := valuesFetched(); got < largeKeys || got > usual {
			t.Errorf("the proxy fetched %d values for %d keys, want %d as on a fast link", got, largeKeys, usual)
		}
	})
}
