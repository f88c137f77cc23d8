package replica_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// released describes data directories that released versions wrote (testdata/released/README.md).
var released = []struct {
	archive, config string
	requests        int
	first           string            // first is the first operation that client 0 submitted.
	answers         map[string]string // answers maps operations to the results that the release gave.
}{{
	archive: "format1.tgz",
	config: "cluster_id: d0b48f6c100040d5febbec43d313d3163a47ad093ff1f46fa21942f33313667a\n" +
		"durability: disk\nckpt_interval: 8\nstate_machine: kv\nmax_batch_bytes: 260 KiB\nhistory_keep: 1 MiB\n",
	requests: 305, first: "put key0 0",
	answers: map[string]string{"get city": "Basel", "get empty": "",
		"get key19": "299" + strings.Repeat(" 299", 299*299%400)},
}, {
	archive: "format2.tgz",
	config: "cluster_id: d0b48f6c100040d5febbec43d313d3163a47ad093ff1f46fa21942f33313667a\n" +
		"durability: disk\nckpt_interval: 8\nstate_machine: kv\nmax_batch_bytes: 260 KiB\nhistory_keep: 16 MiB\n",
	requests: 85, first: "put key0 0" + strings.Repeat(" 0", 10),
	answers: map[string]string{"get city": "Basel", "get empty": "", "get key19": "79" + strings.Repeat(" 79", 13333)},
}}

// Every later version must open the data of a release intact, and the cluster must continue from it.
func TestDataOfReleasedVersionsOpens(t *testing.T) {
	skipIfShort(t)
	for _, r := range released {
		t.Run(r.archive, func(t *testing.T) {
			dir := unpack(t, filepath.Join("testdata", "released", r.archive))
			for i := range 4 {
				var out strings.Builder
				if err := replica.Check(filepath.Join(dir, fmt.Sprint(i)), &out); err != nil {
					t.Fatal(err)
				}
			}
			c := replicatest.StartOn(t, dir, 4, r.config)
			number := uint64(100)
			for op, want := range r.answers { //maporder: reads
				number++
				if got := order(t, c, int(number%4), "text", number, op); got != want {
					t.Errorf("%s: got %q, want %q", op, got, want)
				}
			}
			for i := range 4 {
				until(t, fmt.Sprintf("replica %d has the whole history", i), func() bool {
					return len(c.Dump(i)) == r.requests+len(r.answers)
				})
			}
			if got := order(t, c, 0, "0", 0, r.first); got != "OK" {
				t.Errorf("repeating a request that the old release answered gave %q, want OK", got)
			}
		})
	}
}

// In these archives, replica 0 was killed and replica 3 was stopped gracefully. Check recomputes the roots of the
// state, and compares them with those that the release saved.
func TestDumpsAreThoseOfTheReleasesThatWroteTheData(t *testing.T) {
	skipIfShort(t)
	for _, c := range []struct{ archive, replica, state, dump string }{
		{"format1.tgz", "0", "after batch 296, 42 keys", "4719b94c5a5cafaec571d3d2b77055fb5909342cf872d0d2cdf41ea5cefd0a98"},
		{"format1.tgz", "3", "after batch 296, 42 keys", "44cbf213d892d8ca3d72d83b283d59cf7bb6967e6e71086d2fdfe7e5ed116641"},
		{"format3.tgz", "0", "after batch 240, 3 keys", "5ac3375be37fefff23e93b594d43a2b70a0e81b2cd6833ac7cf018955240115c"},
		{"format3.tgz", "3", "after batch 240, 3 keys", "5ac3375be37fefff23e93b594d43a2b70a0e81b2cd6833ac7cf018955240115c"},
	} {
		dir := filepath.Join(unpack(t, filepath.Join("testdata", "released", c.archive)), c.replica)
		var out strings.Builder
		if err := replica.Check(dir, &out); err != nil || !strings.Contains(out.String(), c.state) {
			t.Errorf("%s, replica %s: %v\n%s", c.archive, c.replica, err, &out)
		}
		sum := sha256.New()
		if missing, err := replica.Dump(dir, sum); err != nil || len(missing) > 0 ||
			fmt.Sprintf("%x", sum.Sum(nil)) != c.dump {
			t.Errorf("%s, replica %s: the dump differs: hash %x, missing %v, error %v",
				c.archive, c.replica, sum.Sum(nil), missing, err)
		}
	}
}

// Check must name every damaged file of the state and of the history, even though a replica can continue without the
// latter. After damage to the history, the remaining data can still be sealed.
func TestCheckNamesEveryDamagedFile(t *testing.T) {
	longtest.Slow(t)
	skipIfShort(t)
	t.Parallel()
	dir := filepath.Join(standing(t), "0")
	files, lines := replicatest.MakeKeys(t, 4)
	tables, err := filepath.Glob(filepath.Join(dir, "state", "*.sst"))
	if err != nil || len(tables) < 5 {
		t.Fatal(tables, err)
	}
	history := 0
	for _, name := range tables {
		whole, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		harmed := bytes.Clone(whole)
		// Flip a bit early in its block, because Pebble searches for the flipped bit on every read.
		harmed[min(len(harmed)/3, 512)] ^= 1
		for _, harmed := range [][]byte{whole[:len(whole)/2], harmed} {
			if err := os.WriteFile(name, harmed, 0o600); err != nil {
				t.Fatal(err)
			}
			err = replica.Check(dir, io.Discard)
			if err == nil || !strings.Contains(err.Error(), name+" is damaged: ") {
				t.Errorf("%s: Check returned %v, want an error that names the file", filepath.Base(name), err)
			}
			if err != nil &&
				strings.Count(err.Error(), "the replica continues without")+strings.Count(err.Error(), "replace the disk") != 1 {
				t.Errorf("%s: the error must state the remedy exactly once: %v", filepath.Base(name), err)
			}
		}
		if err != nil && strings.Contains(err.Error(), "the replica continues without") {
			history++
			next := nextEpoch(t, lines, released[0].config+"epoch: 1\n")
			if _, err := replica.Seal(replica.SealOptions{Dir: dir, Config: next, Index: 0, KeyFile: files[0]}); err != nil {
				t.Errorf("cannot seal while the history file %s is damaged: %v", filepath.Base(name), err)
			}
		}
		if err := os.WriteFile(name, whole, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if history == 0 || history == len(tables) {
		t.Errorf("%d of %d files belong to the history, want some but not all", history, len(tables))
	}
}

// The database reports the damage while it is being opened. That must not halt the replica, which continues without the
// data.
func TestAReplicaWithADamagedStateRejoinsAtItsFirstStart(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	dir := unpack(t, filepath.Join("testdata", "released", released[0].archive))
	damageState(t, dir, "2")
	c := replicatest.StartOn(t, dir, 4, released[0].config)
	if got := order(t, c, 2, "text", 100, "get city"); got != "Basel" {
		t.Errorf("get city returned %q, want Basel", got)
	}
	if _, err := os.Stat(filepath.Join(dir, "2", "damaged")); err != nil {
		t.Errorf("nothing was set aside: %v", err)
	}
}

func TestAClusterWhoseDisksAreAllDamagedDoesNotStartEmpty(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	dir := unpack(t, filepath.Join("testdata", "released", released[0].archive))
	c := replicatest.StartOn(t, dir, 4, released[0].config)
	c.Stop()
	damageState(t, dir, "*")
	for range 2 { // the second start finds no damage
		for i := range 4 {
			c.Restart(i)
		}
		for i := range 4 {
			until(t, "the replica reports that too many replicas lost their data", func() bool {
				return strings.Contains(c.Status(i).GetStatusReason(), "replicas lost their data")
			})
		}
		c.Stop()
	}
}

// damageState flips a bit in every database table of the replicas that match a glob pattern.
func damageState(t *testing.T, dir, replicas string) {
	t.Helper()
	tables, _ := filepath.Glob(filepath.Join(dir, replicas, "state", "*.sst"))
	for _, name := range tables {
		b, err := os.ReadFile(name)
		if err == nil {
			b[10] ^= 1
			err = os.WriteFile(name, b, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// order submits an operation and returns its result, retrying during view changes.
func order(t *testing.T, c *replicatest.Cluster, to int, client string, number uint64, op string) string {
	t.Helper()
	for {
		r, err := pbftv1.NewClientServiceClient(c.Conn(to)).Submit(t.Context(), &pbftv1.SubmitRequest{
			Client: client, Number: number, Op: []byte(op),
		})
		switch status.Code(err) {
		case codes.OK:
			return string(r.GetResult())
		case codes.Unavailable:
			c.WaitReady(to)
		default:
			t.Fatalf("%s at replica %d: %v", op, to, err)
		}
	}
}

// unpack extracts an archive and returns the path of the directory "data" in it.
func unpack(t *testing.T, archive string) string {
	t.Helper()
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return filepath.Join(root, "data")
		}
		if err != nil {
			t.Fatal(err)
		}
		name := filepath.Join(root, filepath.FromSlash(h.Name))
		switch h.Typeflag {
		case tar.TypeDir:
			err = os.MkdirAll(name, 0o700)
		case tar.TypeLink: // Replicas have identical database tables, which they never modify.
			err = os.Link(filepath.Join(root, filepath.FromSlash(h.Linkname)), name)
		default:
			err = writeSparse(name, r, h.Size)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// writeSparse writes a file with holes in place of its blocks of zeros. Log segments consist
// mostly of those, and writing them would take longer than the tests do.
func writeSparse(name string, r io.Reader, size int64) (err error) {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	const blockSize = 64 << 10
	buffer, zeros := make([]byte, blockSize), make([]byte, blockSize)
	for at := int64(0); at < size; at += blockSize {
		block := buffer[:min(blockSize, size-at)]
		if _, err := io.ReadFull(r, block); err != nil {
			return err
		}
		if bytes.Equal(block, zeros[:len(block)]) {
			continue
		}
		if _, err := f.WriteAt(block, at); err != nil {
			return err
		}
	}
	return f.Truncate(size)
}
