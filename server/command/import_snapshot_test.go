//go:build !quick

package command

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/execution"
)

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestTheHistoryBeginsAfterARevisionThatIsTooLarge(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
	check(t, err)
	check(t, db.Update(func(tx *bbolt.Tx) (err error) {
		var b *bbolt.Bucket
		for _, name := range []string{"meta", "lease", "key"} {
			b, err = tx.CreateBucket([]byte(name))
			check(t, err)
		}
		key := func(revision, index uint64) []byte {
			return binary.BigEndian.AppendUint64(append(binary.BigEndian.AppendUint64(nil, revision), '_'), index)
		}
		check(t, b.Put(key(2, 0), []byte("\x0a\x05stays\x20\x01")), b.Put(key(2, 1), []byte("\x0a\x0565535\x20\x01")))
		for i := range uint64(1 << 16) {
			err = errors.Join(err, b.Put(append(key(3, i), 't'), fmt.Appendf(nil, "\x0a\x05%05d", i)))
		}
		return err
	}), db.Close())
	data, err := os.ReadFile(path)
	sum, store, warnings := sha256.Sum256(data), execution.NewStore(crypto.ClusterID{}), 0
	check(t, err, os.WriteFile(path, append(data, sum[:]...), 0o600))
	done, err := readEtcdSnapshot(path, store, func([]string) { warnings++ })
	if err != nil || done.Keys != 1 {
		t.Errorf("got %+v, %v, want one key", done, err)
	}
	if store.Keys() != 2 || warnings != 1 {
		t.Errorf("got %d entries and %d warnings, want one key, the metadata and one warning", store.Keys(), warnings)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte("\x0a\x03key\x10\x02\x18\x03\x20\x02\x2a\x05value\x30\x07"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, data, _ := decode(b); len(data[1])+len(data[5]) > len(b) {
			t.Errorf("%q yields more data than it holds: %q", b, data)
		}
	})
}
