package storage

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

func testIdentity() Identity {
	return Identity{
		Cluster: crypto.ClusterID{7}, Replica: 2, Incarnation: 1,
		Agreed: []config.Value{{Name: "replicas", Value: "4"}, {Name: "ckpt_interval", Value: "128"}},
	}
}

func TestADirectoryIsClaimedOnce(t *testing.T) {
	dir := t.TempDir()
	id := testIdentity()
	if isNew, err := claim(dir, &id); err != nil || !isNew {
		t.Fatalf("first claim: got new=%t and error %v, want a new directory", isNew, err)
	}
	if isNew, err := claim(dir, &id); err != nil || isNew {
		t.Fatalf("second claim: got new=%t and error %v, want an existing directory", isNew, err)
	}
}

func TestADirectoryWithOnlyTheSystemsClutterIsEmpty(t *testing.T) {
	for name, empty := range map[string]bool{
		".DS_Store": true, "._LOCK": true, ".fseventsd": true, "Desktop.ini": true, "$RECYCLE.BIN": true, "lost+found": true,
		".git": false, ".ssh": false, "DS_Store": false, logName: false, stateName: false,
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}

		id := testIdentity()
		if isNew, err := claim(dir, &id); isNew != empty || (err == nil) != empty {
			t.Errorf("%s: got new=%t and error %v, want new=%t", name, isNew, err, empty)
		}
	}
}

func TestADirectoryOfAnotherReplicaOrClusterIsRefused(t *testing.T) {
	dir := t.TempDir()
	id := testIdentity()
	if _, err := claim(dir, &id); err != nil {
		t.Fatal(err)
	}
	for want, edit := range map[string]func(*Identity){
		"cluster is":           func(id *Identity) { id.Cluster[0]++ },
		"replica is 2":         func(id *Identity) { id.Replica = 3 },
		"incarnation is 1":     func(id *Identity) { id.Incarnation = 2 },
		"ckpt_interval is 128": func(id *Identity) { id.Agreed[1].Value = "64" },
		"max_batch is not": func(id *Identity) {
			id.Agreed = append(id.Agreed, config.Value{Name: "max_batch", Value: "9"})
		},
		"replicas is 4": func(id *Identity) { id.Agreed = id.Agreed[1:] },
	} {
		other := testIdentity()
		edit(&other)
		if _, err := claim(dir, &other); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want one with %q", err, want)
		}
	}
}

func TestAnInvalidDataDirectoryIsRefused(t *testing.T) {
	for name, content := range map[string]string{
		"notes.txt": "mine",
		markerName:  "format: 2\n",
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		id := testIdentity()
		if _, err := claim(dir, &id); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v, want an error that names the file", name, err)
		}
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, markerName), []byte("format: 1\nshoe: 4\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	id := testIdentity()
	_, err := claim(dir, &id)
	if err == nil || !strings.Contains(err.Error(), "damaged, or was written by a later version") {
		t.Errorf("a marker with an unknown key: got %v, want an error about damage or a later version", err)
	}
	if _, damage := errors.AsType[*file.DamageError](err); damage {
		t.Errorf("got a DamageError, which would cause the data to be set aside: %v", err)
	}
	if err := os.Truncate(filepath.Join(dir, markerName), 0); err != nil {
		t.Fatal(err)
	}
	if _, err := claim(dir, &id); err == nil || !strings.Contains(err.Error(), "damaged") {
		t.Errorf("an empty marker: got %v, want an error about damage", err)
	}
}

// A lock file that cannot be opened is a different problem from a lock that is held, and needs different advice.
func TestOnlyALockThatIsHeldMeansInUse(t *testing.T) {
	dir := t.TempDir()
	held, err := lock(dir, file.Lock)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lock(dir, file.Lock); err == nil || !strings.Contains(err.Error(), "is in use") {
		t.Errorf("a lock that is held: got %v, want an error that the directory is in use", err)
	}
	if err := held.Close(); err != nil {
		t.Fatal(err)
	}
	other := t.TempDir()
	if err := os.Mkdir(filepath.Join(other, lockName), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := lock(other, file.Lock); err == nil || strings.Contains(err.Error(), "in use") {
		t.Errorf("a lock that cannot be opened: got %v, want an error other than that the directory is in use", err)
	}
}

// A replica that carried on without its state or its log would have forgotten its promises without knowing it.
func TestAMissingPartCountsAsDamage(t *testing.T) {
	for _, gone := range []string{stateName, stateName + "/MANIFEST-*", logName} {
		o := Options{Dir: t.TempDir(), Identity: testIdentity(), Logger: slog.New(slog.DiscardHandler)}
		start := func() error {
			s, err := Open(o)
			if err != nil {
				return err
			}
			l, err := s.Replay(func(*consensus.Record) error { return nil })
			if err != nil {
				return errors.Join(err, s.Close())
			}
			save, err := s.State.NewSave()
			if err == nil {
				err = errors.Join(save.Put([]byte("key"), nil), save.Commit())
			}
			return errors.Join(err, l.Close(), s.Close())
		}
		for range 2 {
			if err := start(); err != nil {
				t.Fatal(err)
			}
		}
		names, err := filepath.Glob(filepath.Join(o.Dir, gone))
		if err != nil || len(names) == 0 {
			t.Fatalf("%s matches the files %q (error %v), want at least one", gone, names, err)
		}
		for _, name := range names {
			if err := os.RemoveAll(name); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 { // the failed start must not recreate the missing part
			if err := start(); err == nil || !strings.Contains(err.Error(), "damaged") {
				t.Errorf("without %s: got %v, want an error about damage", gone, err)
			}
		}
	}
}

// A segment must consist of whole blocks, whatever the value of max_batch_bytes.
func TestALogOpensWithAnyBatchLimit(t *testing.T) {
	for _, size := range []int{1 << 20, 10_000_001, 64 << 20} {
		s, err := Open(Options{
			Dir: t.TempDir(), Limits: message.Limits{MaxBatchBytes: size}, Logger: slog.New(slog.DiscardHandler),
			Identity: testIdentity(),
		})
		if err != nil {
			t.Fatal(err)
		}
		l, err := s.Replay(func(*consensus.Record) error { return nil })
		if err != nil {
			t.Errorf("max_batch_bytes: %d: %v", size, err)
			continue
		}
		if err := errors.Join(l.Close(), s.Close()); err != nil {
			t.Error(err)
		}
	}
}

func TestTheFormatOfAMarkerIsReadFirst(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, markerName),
		[]byte("shoe: 4\nreplica: [a]\nformat: 9\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := readMarker(dir); err == nil ||
		!strings.Contains(err.Error(), "format 9, but this server reads format 1") {
		t.Errorf("got %v, want an error about the format", err)
	}
}

func TestADirectoryFromBeforeASealCannotBeStartedAgain(t *testing.T) {
	dir := t.TempDir()
	if err := Reclaim(dir, &Identity{Agreed: []config.Value{{Name: "admins[0]", Value: "old"}}}); err != nil {
		t.Fatal(err)
	}
	err := Matches(dir, &Identity{Agreed: []config.Value{{Name: "admins[0]", Value: "new"}, {Name: "epoch", Value: "2"}}})
	if err == nil || !strings.Contains(err.Error(), "from before the cluster was sealed") ||
		strings.Contains(err.Error(), "Restore the old value") {
		t.Errorf("got %v, want advice to use the sealed directory", err)
	}
}
