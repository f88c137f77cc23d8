package pbftd

import (
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
)

// snapshotWith writes a snapshot of etcd that holds only the given entry.
func snapshotWith(t *testing.T, bucket, key, value string) string {
	path := filepath.Join(t.TempDir(), "etcd.db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		for _, name := range []string{"meta", "lease", "key", bucket} {
			if _, err := tx.CreateBucket([]byte(name)); err != nil {
				return err
			}
		}
		return tx.Bucket([]byte(bucket)).Put([]byte(key), []byte(value))
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}

	data, err := os.ReadFile(path)
	sum := sha256.Sum256(data)
	if err := errors.Join(err, os.WriteFile(path, append(data, sum[:]...), 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestAnImportNamesTheProtectionThatItDrops(t *testing.T) {
	for want, file := range map[string]string{
		"every caller will be able to read and write everything": snapshotWith(t, "auth", "authEnabled", "\x01"),

		"CORRUPT": snapshotWith(t, "alarm", "\x08\x07\x10\x02", ""),
		"":        snapshotWith(t, "auth", "authEnabled", "\x00"),
	} {
		b := newTestbed(0, untilEnd)
		code := b.main([]string{"import", file, filepath.Join(t.TempDir(), "store")})
		said := b.stderr.String()
		if code != exitOK || !strings.Contains(said, want) || strings.Contains(said, "warning") != (want != "") {
			t.Errorf("got code %d and %q, want %q", code, said, want)
		}
	}
}

func TestOnlyAClearYesAcceptsAnOpenStore(t *testing.T) {
	for answer, accepts := range map[string]bool{"y\n": true, " Yes\r\n": true, "\n": false, "": false, "no\n": false} {
		b := newTestbed(0, untilEnd)
		b.stdin = strings.NewReader(answer)
		if err := b.confirmOpenStore(); (err == nil) != accepts {
			t.Errorf("%q gives %v", answer, err)
		}
	}
}
