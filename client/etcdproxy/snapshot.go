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
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// blobBytes is how much of a snapshot each message carries.
const blobBytes = 32 << 10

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

func (p *proxy) sendSnapshot(stream pb.Maintenance_SnapshotServer, withHistory bool) error {
	dir, err := os.MkdirTemp("", "pbft-snapshot-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()

	path := filepath.Join(dir, "db")
	fill := func(db *bbolt.DB) error { return p.export(stream.Context(), db, withHistory) }
	if err := writePacked(path, fill); err != nil {
		return err
	}
	return sendDatabase(stream, path)
}

// sendDatabase sends a file in pieces, followed by its SHA-256.
func sendDatabase(stream pb.Maintenance_SnapshotServer, path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	size, _ := file.Seek(0, io.SeekEnd) // Clients refuse an empty snapshot.

	hash := sha256.New()
	for left := size; left > 0; {
		blob := make([]byte, min(left, blobBytes))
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
func (p *proxy) export(ctx context.Context, db *bbolt.DB, withHistory bool) error {
	now, err := p.store.status(ctx)
	if err != nil {
		return err
	}
	compacted := now.Compacted
	if !withHistory {
		compacted = now.Revision + 1 // A watch may start at the compacted revision, so that one must lack no event.
	}

	leaseOf := make(map[string]int64)
	index := uint64(0)
	pairEntry := func(_ int, pair op.Pair) (key, value []byte) {
		leaseOf[string(pair.Key)] = pair.Lease
		index++
		return encodePair(&pair, index)
	}
	putPairs := func(pairs []op.Pair) error { return putAll(db, "key", pairs, pairEntry) }
	if err := p.history(ctx, max(compacted, 1), now.Revision, putPairs); err != nil {
		return err
	}

	compactionEntry := func(_ int, stage string) (key, value []byte) {
		return []byte(stage + "CompactRev"), revisionKey(compacted, 0)
	}
	if err := putAll(db, "meta", []string{"scheduled", "finished"}, compactionEntry); err != nil {
		return err
	}

	return p.exportLeases(ctx, db, slices.Collect(maps.Values(leaseOf)))
}

// history calls visit with pages of the pairs as they were before the revision first, and then of the changes from
// first to last.
func (p *proxy) history(ctx context.Context, first, last int64, visit func([]op.Pair) error) error {
	at := op.Position{Revision: first}
	read := &op.Op{Kind: op.KindPage, At: at, Request: op.Request{Kind: op.Range, Span: allKeys()}}
	for read != nil {
		r, err := p.store.do(ctx, read)
		if err != nil {
			return err
		}
		if err := visit(r.Response.Pairs); err != nil {
			return err
		}
		read = r.Response.NextPage(&read.Request)
	}

	for at.Revision <= last {
		r, err := p.store.do(ctx, &op.Op{Kind: op.KindEvents, At: at, Spans: []op.Span{allKeys()}})
		if err != nil {
			return err
		}

		var changes []op.Pair
		for i := 0; i < len(r.Events) && r.Events[i].Pair.Mod <= last; i++ {
			changes = append(changes, r.Events[i].Pair)
		}
		if err := visit(changes); err != nil {
			return err
		}
		at = r.Next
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
	ids = slices.Compact(ids)
	ids = slices.DeleteFunc(ids, func(id int64) bool { return id == 0 })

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

	return putAll(db, "lease", ids, func(i int, id int64) (key, value []byte) { return encodeLease(id, ttls[i]) })
}

// putAll adds an entry for each item to a bucket, in one transaction. It creates the bucket even if there are no items.
func putAll[T any](db *bbolt.DB, bucket string, items []T, encode func(int, T) (key, value []byte)) error {
	return db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists([]byte(bucket))
		if err != nil {
			return err
		}

		for i, item := range items {
			key, value := encode(i, item)
			if err := b.Put(key, value); err != nil {
				return err
			}
		}
		return nil
	})
}

// encodePair returns the entry for a change in etcd's database. index orders the changes within a revision.
func encodePair(pair *op.Pair, index uint64) (key, value []byte) {
	const tombstoneMark = 't'

	key = revisionKey(pair.Mod, index)
	if pair.Version == 0 {
		key = append(key, tombstoneMark)
	}
	value, _ = proto.Marshal(copyOf(pair)) // Bytes and numbers are always valid.
	return key, value
}

// encodeLease returns the entry for a lease in etcd's database.
func encodeLease(id, ttl int64) (key, value []byte) {
	const idField, ttlField = 1, 2

	value = protowire.AppendTag(value, idField, protowire.VarintType)
	value = protowire.AppendVarint(value, uint64(id))
	value = protowire.AppendTag(value, ttlField, protowire.VarintType)
	value = protowire.AppendVarint(value, uint64(ttl))
	return binary.BigEndian.AppendUint64(nil, uint64(id)), value
}

func revisionKey(revision int64, index uint64) []byte {
	key := binary.BigEndian.AppendUint64(nil, uint64(revision))
	key = append(key, '_')
	return binary.BigEndian.AppendUint64(key, index)
}
