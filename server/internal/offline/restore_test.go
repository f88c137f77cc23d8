package offline

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// restoreOfSample returns valid options that restore replica 0 from a sample backup, into a directory that is missing.
func restoreOfSample(t *testing.T) RestoreOptions {
	t.Helper()
	const sample = "../../../server/backup/testdata/version2"
	backup, err := os.ReadFile(sample + ".pbft")
	if err != nil {
		t.Fatal(err)
	}
	from, err := config.Load(sample + "-last.yaml")
	if err != nil {
		t.Fatal(err)
	}
	keyFile := filepath.Join(t.TempDir(), keys.ReplicaKey(0))
	key, err := keys.MakeReplicaKey(keyFile)
	if err != nil {
		t.Fatal(err)
	}

	next := *from
	next.ClusterID = crypto.ClusterID{1}
	next.FormerIDs = []crypto.ClusterID{from.ClusterID}
	next.Nodes = []config.Node{{Host: "a", Port: 1, PeerPort: 2, Key: crypto.FormatPublicKey(keys.Public(key))}}
	next.Epoch = 1
	next.DataDir = filepath.Join(t.TempDir(), "data")
	return RestoreOptions{Backup: bytes.NewReader(backup), From: from, Config: &next, KeyFiles: map[int]string{0: keyFile}}
}

// rewound returns o, ready to read its backup again.
func rewound(o RestoreOptions) RestoreOptions {
	_, _ = o.Backup.(*bytes.Reader).Seek(0, io.SeekStart) // The start is always a valid position.
	return o
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want %q", err, text)
	}
}

func TestARestoredClusterNeedsAnIDOfItsOwn(t *testing.T) {
	t.Parallel()
	o := restoreOfSample(t)
	o.Config.ClusterID = o.From.ClusterID
	_, err := Restore(o)
	wantError(t, err, "the new cluster needs an id of its own")
}

func TestARestoreCannotLowerTheVersionOfTheRules(t *testing.T) {
	t.Parallel()
	o := restoreOfSample(t)
	o.Config.RulesVersion = 0
	_, err := Restore(o)
	wantError(t, err, "a version cannot be lowered")
}

func TestARestoreListsTheSettingsThatDifferFromTheBackup(t *testing.T) {
	t.Parallel()
	o := restoreOfSample(t)
	o.Config.MaxClients = 10000
	o.Config.RulesVersion = 3
	o.Config.Admins = []string{o.From.Nodes[3].Key}
	done, err := Restore(o)
	if err != nil {
		t.Fatal(err)
	}

	got := strings.Join(done.Differences, "\n")
	for _, want := range []string{
		"max_clients is 10000 in the new configuration, but 20000 in the backup", "rules_version is 3",
		"who is not in the backup",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the differences lack %q:\n%s", want, got)
		}
	}
}

func TestARestoreReplacesOnlyWhatAnInterruptedOneHasLeft(t *testing.T) {
	t.Parallel()
	o := restoreOfSample(t)
	for _, left := range []string{"lost+found", ".DS_Store", restoringName, "state"} {
		if err := os.MkdirAll(filepath.Join(o.Config.DataDir, "0", left, "x"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Restore(o); err != nil {
		t.Fatal(err)
	}

	_, err := Restore(rewound(o))
	wantError(t, err, "already exists and is not empty")
}
