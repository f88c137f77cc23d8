//go:build !quick

package command

import (
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/pbft-go/pbft/config"
)

// snapshotWith writes a snapshot of etcd that holds only the given entries, each a bucket, a key and a value.
func snapshotWith(t *testing.T, entries ...string) string {
	path := filepath.Join(t.TempDir(), "etcd.db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		for _, name := range []string{"meta", "lease", "key"} {
			if _, err := tx.CreateBucket([]byte(name)); err != nil {
				return err
			}
		}
		for entry := range slices.Chunk(entries, 3) {
			bucket, err := tx.CreateBucketIfNotExists([]byte(entry[0]))
			if err != nil {
				return err
			}
			if err := bucket.Put([]byte(entry[1]), []byte(entry[2])); err != nil {
				return err
			}
		}
		return nil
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

func TestAnImportNamesTheAlarmThatItDrops(t *testing.T) {
	for want, file := range map[string]string{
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

func TestAnImportRecordsWhetherEtcdRequiredPasswords(t *testing.T) {
	for enabled, want := range map[string]bool{"\x00": false, "\x01": true} {
		b, dir := newTestbed(0, untilEnd), filepath.Join(t.TempDir(), "store")
		if code := b.main([]string{"import", snapshotWith(t, "auth", "authEnabled", enabled), dir}); code != exitOK {
			t.Fatalf("got code %d and %q", code, b.stderr.String())
		}
		if c, err := config.Load(filepath.Join(dir, defaultConfig)); err != nil || c.HadPasswords != want {
			t.Errorf("the file does not say that HadPasswords is %v; the error is %v", want, err)
		}
	}
}

var someHash = "$2a$10$" + strings.Repeat("a", 53)

func snapshotWithUsers(t *testing.T) string {
	const root, reader, noPassword = "\x1a\x04root", "\x1a\x06viewer", "\x22\x02\x08\x01"
	hash := "\x12\x3c" + someHash
	return snapshotWith(t,
		"auth", "authEnabled", "\x01",
		"authUsers", "root", "\x0a\x04root"+hash+root,
		"authUsers", "ops", "\x0a\x03ops"+hash+root+reader,
		"authUsers", "web", "\x0a\x03web"+hash+reader,
		"authUsers", "cert", "\x0a\x04cert"+hash+root+noPassword,
	)
}

func TestAnImportKeepsOnlyThePasswordsOfUsersWithAllRights(t *testing.T) {
	b, dir := newTestbed(0, untilEnd), filepath.Join(t.TempDir(), "store")
	if code := b.main([]string{"import", snapshotWithUsers(t), dir}); code != exitOK {
		t.Fatalf("got code %d and %q", code, b.stderr.String())
	}

	got, err := os.ReadFile(filepath.Join(dir, "users.htpasswd"))
	if want := "ops:" + someHash + "\nroot:" + someHash + "\n"; string(got) != want {
		t.Errorf("got the file %q and %v, want %q", got, err, want)
	}

	said := b.stderr.String() + b.stdout.String()
	for _, want := range []string{`gain rights: "web"`, `cannot hold: "cert"`, "etcdctl --user root put"} {
		if !strings.Contains(said, want) {
			t.Errorf("the import printed %q, want %q", said, want)
		}
	}
}

func TestAJointImportRequiresNewPasswords(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, defaultConfig)
	run := func(args ...string) *testbed {
		b := newTestbed(0, untilEnd)
		if code := b.main(args); code != exitOK {
			t.Fatalf("%q: got code %d and %q", args, code, b.stderr.String())
		}
		return b
	}
	run("init", dir, "--app", "etcd", "--hosts", "127.0.0.1:1000")
	t.Chdir(dir)

	b := run("import", snapshotWithUsers(t), "-i=0")
	if said := b.stderr.String(); !strings.Contains(said, "choose new passwords") || exists("users.htpasswd") {
		t.Errorf("the import kept the passwords, or advised only %q", said)
	}
	if err := os.WriteFile("own.vote", []byte(b.stdout.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	run("recover", "finish", "own.vote", "-i=0")

	if c, err := config.Load(file); err != nil || c.Epoch != 1 || !c.HadPasswords {
		t.Errorf("the finished file does not require passwords; the error is %v", err)
	}
}

func TestAJointImportNeverDropsTheFoundersSpaces(t *testing.T) {
	t.Chdir(t.TempDir())
	runs(t, exitOK, "", "init", ".", "--app", "etcd", "--hosts", "127.0.0.1:1000")
	founded, err := os.ReadFile(defaultConfig)
	if err != nil {
		t.Fatal(err)
	}
	snapshot := snapshotWithUsers(t)

	writeText(t, defaultConfig, string(founded)+"own_spaces: 1 MiB\n")
	runs(t, exitUsage, "--set own_spaces=off", "import", snapshot, "-i=0")

	writeText(t, defaultConfig, string(founded))
	runs(t, exitOK, "every organisation can change every key", "import", snapshot, "-i=0")
}
