package command

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"slices"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/internal/etcd"
	"github.com/pbft-go/pbft/server/statemachine"
)

// This file reads the files of "etcdctl snapshot save": a bbolt database, followed by its SHA-256. It decodes etcd's
// few messages by hand, because a server program must not register etcd's protobuf files.

var errForeign = errors.New(`the file is damaged, or was not written by "etcdctl snapshot save"; take a new snapshot`)

// readEtcdSnapshot verifies a snapshot and imports it into an empty state.
func readEtcdSnapshot(path string, st statemachine.State, warn func([]string)) (etcd.Imported, error) {
	var done etcd.Imported
	err := view(path, func(tx *bbolt.Tx) error { return read(tx, st, warn, &done) })
	return done, err
}

// isCorrupt reports whether etcd had raised its alarm CORRUPT. Each key of the bucket is an AlarmMember.
func isCorrupt(tx *bbolt.Tx) bool {
	const typeField, corrupt = 2, 2
	alarms := tx.Bucket([]byte("alarm"))
	if alarms == nil {
		return false
	}

	cursor := alarms.Cursor()
	for k, _ := cursor.First(); k != nil; k, _ = cursor.Next() {
		if numbers, _, err := decode(k); err == nil && numbers[typeField] == corrupt {
			return true
		}
	}
	return false
}

// view verifies a snapshot, and calls f with its database.
func view(path string, f func(*bbolt.Tx) error) error {
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, OpenFile: openVerified})
	if err != nil {
		return err
	}
	err = db.View(f)
	return errors.Join(err, db.Close())
}

// openVerified checks the digest first, because bbolt does not notice damaged pages.
func openVerified(path string, _ int, _ os.FileMode) (*os.File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	hash := sha256.New()
	want := make([]byte, sha256.Size)
	size, _ := f.Seek(-sha256.Size, io.SeekEnd) // If the file is too short, the comparison fails.
	_, _ = io.ReadFull(f, want)
	if _, err := io.Copy(hash, io.NewSectionReader(f, 0, size)); err != nil || !bytes.Equal(hash.Sum(nil), want) {
		return nil, errors.Join(cmp.Or(err, errForeign), f.Close())
	}
	return f, nil
}

func read(tx *bbolt.Tx, st statemachine.State, warn func([]string), done *etcd.Imported) (err error) {
	meta := tx.Bucket([]byte("meta"))
	leases := tx.Bucket([]byte("lease"))
	keys := tx.Bucket([]byte("key"))
	if meta == nil || leases == nil || keys == nil {
		return errForeign
	}

	if users := tx.Bucket([]byte("authUsers")); users != nil && users.Stats().KeyN > 0 && !hasAuthentication(tx) {
		warn([]string{"etcd's users and roles are not imported; see docs/etcd.md#users-and-roles"})
	}
	if isCorrupt(tx) {
		warn([]string{"etcd had raised the alarm CORRUPT, so its members' data differed; the new cluster will serve " +
			"this snapshot without an alarm, so make sure that it comes from a sound member"})
	}

	compacted := revisionOf(meta.Get([]byte("scheduledCompactRev")))
	ttls := make(map[int64]int64)
	cursor := keys.Cursor()
	last := int64(0)
	changes := 0
	for k, _ := cursor.First(); k != nil; k, _ = cursor.Next() {
		gap := revisionOf(k) - max(last, compacted) // A watch would have to step through the unused revisions.
		changes++
		if revisionOf(k) != last {
			last = revisionOf(k)
			changes = 1
		}
		if last >= compacted && (changes > math.MaxUint16 || gap > 1000) {
			compacted = last + 1
			warn([]string{fmt.Sprintf("revision %d is too large a change to keep, so the history up to it is dropped", last)})
		}
	}

	badLease := leases.ForEach(func(_, v []byte) error {
		n, _, err := decode(v)
		ttls[n[1]] = n[2]
		return err
	})

	*done, err = etcd.Import(st, compacted, ttls, func(add func(op.Pair) error) error {
		return keys.ForEach(func(k, v []byte) error {
			n, b, err := decode(v) // A deletion has only a key.
			if err != nil {
				return err
			}
			return add(op.Pair{Key: b[1], Create: n[2], Mod: revisionOf(k), Version: n[4], Value: b[5], Lease: n[6]})
		})
	})

	if ids := slices.Sorted(maps.Keys(done.Spanning)); len(ids) > 0 {
		warn([]string{fmt.Sprintf("leases with keys under several top-level prefixes: %d, such as %016x; if you put these "+
			"prefixes into different spaces, only a writer of all of them can renew the lease", len(ids), uint64(ids[0]))})
	}
	return cmp.Or(badLease, err)
}

func revisionOf(key []byte) int64 { return int64(new(crypto.NewReader(key)).U64()) }

// decode returns the fields of one of etcd's messages by their numbers. It refuses fields that it would have to drop.
func decode(b []byte) (numbers [7]int64, data [7][]byte, err error) {
	for len(b) > 0 {
		field, kind, size := protowire.ConsumeField(b)
		if size < 0 || int(b[0]>>3) >= len(numbers) {
			return numbers, data, errForeign
		}
		v, _ := protowire.ConsumeVarint(b[1:size])
		if kind == protowire.VarintType {
			numbers[field] = int64(v)
		} else {
			data[field], _ = protowire.ConsumeBytes(b[1:size])
		}
		b = b[size:]
	}
	return numbers, data, nil
}
