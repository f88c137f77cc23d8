package etcdproxy

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// snapshots counts the snapshots in progress, each of which needs temporary files. Further calls are refused.
var snapshots = limit{max: 4}

// Snapshot implements pb.MaintenanceServer. It builds etcd's database from confirmed reads, and appends its SHA-256.
func (p *proxy) Snapshot(_ *pb.SnapshotRequest, stream pb.Maintenance_SnapshotServer) error {
	if !snapshots.take(1) {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	defer snapshots.release(1)
	if err := p.sendSnapshot(stream, true); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		return err
	}
	return p.sendSnapshot(stream, false) // The history is being discarded, which in a crowded store never stops.
}

func (p *proxy) sendSnapshot(stream pb.Maintenance_SnapshotServer, history bool) error {
	dir, err := os.MkdirTemp("", "pbft-snapshot-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()

	path := filepath.Join(dir, "db")
	if err := writePacked(path, func(db *bbolt.DB) error { return p.export(stream.Context(), db, history) }); err != nil {
		return err
	}

	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	size, _ := file.Seek(0, io.SeekEnd) // Clients refuse an empty snapshot.

	hash := sha256.New()
	for left := size; left > 0; {
		blob := make([]byte, min(left, 32<<10))
		if _, err := file.ReadAt(blob, size-left); err != nil {
			return err
		}
		hash.Write(blob)
		left -= int64(len(blob))

		if err := stream.Send(&pb.SnapshotResponse{RemainingBytes: uint64(left), Blob: blob, Version: version}); err != nil {
			return err
		}
	}
	return stream.Send(&pb.SnapshotResponse{Blob: hash.Sum(nil), Version: version})
}

// writePacked creates a database without free space, because etcd counts the whole file towards its quota. The pairs
// do not arrive in the order of their revisions, so their pages can be filled only by copying them from a draft.
func writePacked(path string, fill func(*bbolt.DB) error) error {
	const transactionBytes = 4 << 20
	options := &bbolt.Options{NoSync: true, NoGrowSync: true}
	draft, err := bbolt.Open(path+".draft", 0o600, options)
	if err != nil {
		return err
	}
	defer func() {
		_ = draft.Close()
		_ = os.Remove(path + ".draft")
	}()
	if err := fill(draft); err != nil {
		return err
	}

	packed, err := bbolt.Open(path, 0o600, options)
	if err != nil {
		return err
	}
	err = bbolt.Compact(packed, draft, transactionBytes)
	closeErr := packed.Close()
	return cmp.Or(err, closeErr)
}

// export writes the keys as they were before the compacted revision, the events since then, and the leases.
func (p *proxy) export(ctx context.Context, db *bbolt.DB, history bool) error {
	now, err := p.store.status(ctx)
	if err != nil {
		return err
	}
	if !history {
		now.Compacted = now.Revision + 1 // A watch may start at the compacted revision, so that one must lack no event.
	}

	leaseOf := make(map[string]int64)
	index := uint64(0)
	if err := p.history(ctx, max(now.Compacted, 1), now.Revision, func(pairs []op.Pair) error {
		return putAll(db, "key", pairs, func(_ int, pair op.Pair) ([]byte, []byte) {
			leaseOf[string(pair.Key)] = pair.Lease
			index++
			value, _ := proto.Marshal(copyOf(&pair)) // Bytes and numbers are always valid.
			if pair.Version == 0 {
				return append(revisionKey(pair.Mod, index), 't'), value
			}
			return revisionKey(pair.Mod, index), value
		})
	}); err != nil {
		return err
	}

	if err := putAll(db, "meta", []string{"scheduled", "finished"}, func(_ int, stage string) ([]byte, []byte) {
		return []byte(stage + "CompactRev"), revisionKey(now.Compacted, 0)
	}); err != nil {
		return err
	}

	return p.exportLeases(ctx, db, slices.Collect(maps.Values(leaseOf)))
}

// history calls visit with pages of the pairs as they were before the revision first, and then of the changes from
// first to last.
func (p *proxy) history(ctx context.Context, first, last int64, visit func([]op.Pair) error) error {
	all := op.Span{Key: []byte{0}, End: []byte{0}}
	from := op.Position{Revision: first}
	read := &op.Op{Kind: op.KindPage, At: from, Request: op.Request{Kind: op.Range, Span: all}}
	for read.Kind == op.KindPage || read.At.Revision <= last {
		r, err := p.store.do(ctx, read)
		if err != nil {
			return err
		}
		pairs := r.Response.Pairs
		for i := 0; i < len(r.Events) && r.Events[i].Pair.Mod <= last; i++ {
			pairs = append(pairs, r.Events[i].Pair)
		}
		if err := visit(pairs); err != nil {
			return err
		}
		events := &op.Op{Kind: op.KindEvents, At: cmp.Or(r.Next, from), Spans: []op.Span{all}}
		read = cmp.Or(r.Response.NextPage(&read.Request), events)
	}
	return nil
}

// exportLeases writes the current leases and those in ids. One that has just ended expires soon after a restore.
func (p *proxy) exportLeases(ctx context.Context, db *bbolt.DB, ids []int64) error {
	list, err := p.LeaseLeases(ctx, nil)
	if err != nil {
		return err
	}
	for _, l := range list.GetLeases() {
		ids = append(ids, l.GetID())
	}
	slices.Sort(ids)
	ids = slices.DeleteFunc(slices.Compact(ids), func(id int64) bool { return id == 0 })

	ttls := make([]int64, len(ids))
	asking, ctx := errgroup.WithContext(ctx)
	asking.SetLimit(maxKeepAlives)
	for i, id := range ids {
		asking.Go(func() error {
			r, err := p.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: id})
			ttls[i] = max(r.GetGrantedTTL(), op.MinTTL)
			return err
		})
	}
	if err := asking.Wait(); err != nil {
		return err
	}

	return putAll(db, "lease", ids, func(i int, id int64) ([]byte, []byte) {
		value := append(binary.AppendUvarint([]byte{1 << 3}, uint64(id)), 2<<3) // These are protobuf's fields 1 and 2.
		return binary.BigEndian.AppendUint64(nil, uint64(id)), binary.AppendUvarint(value, uint64(ttls[i]))
	})
}

func putAll[T any](db *bbolt.DB, bucket string, items []T, encode func(int, T) (key, value []byte)) error {
	return db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists([]byte(bucket))
		for i := 0; i < len(items) && err == nil; i++ {
			err = b.Put(encode(i, items[i]))
		}
		return err
	})
}

func revisionKey(revision int64, index uint64) []byte {
	return binary.BigEndian.AppendUint64(append(binary.BigEndian.AppendUint64(nil, uint64(revision)), '_'), index)
}
