//go:build !quick

package pbftd

import (
	"crypto/ed25519"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// The sample backup includes an ordered change that removes the first administrator and raises max_clients.
const (
	sampleBackup = "../../../server/backup/testdata/version2.pbft"
	sampleFirst  = "../../../server/backup/testdata/version2-first.yaml"
	sampleLast   = "../../../server/backup/testdata/version2-last.yaml"
)

func mustLoad(t *testing.T, name string) *config.Config {
	t.Helper()
	c, err := config.Load(name)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// wantRestore restores the sample, and checks the exit code and parts of the output.
func wantRestore(t *testing.T, code int, args []string, parts ...string) {
	t.Helper()
	b := newTestbed(0, untilEnd)
	got := b.main(append([]string{"restore", sampleBackup, "--from", sampleFirst}, args...))
	out := b.stdout.String() + b.stderr.String()
	if got != code {
		t.Fatalf("%q: exit code %d, want %d:\n%s", args, got, code, out)
	}
	for _, part := range parts {
		if !strings.Contains(out, part) {
			t.Errorf("%q: the output lacks %q:\n%s", args, part, out)
		}
	}
}

func touch(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestRestoreTakesItsSettingsFromTheBackup(t *testing.T) {
	t.Parallel()
	first, last, dir := mustLoad(t, sampleFirst), mustLoad(t, sampleLast), t.TempDir()
	touch(t, dir, unfinishedName, adminKey, "replica-0.pem", "data/0/restoring/x") // left by an interrupted restore
	touch(t, dir, ".DS_Store")
	wantRestore(t, exitOK, []string{dir}, "keys that have since been retired", last.Admins[0], "max_clients         20000")
	next := mustLoad(t, filepath.Join(dir, defaultConfig))
	if next.MaxClients != 20000 || !slices.Equal(next.Admins[1:], last.Admins) || next.RulesVersion != last.RulesVersion {
		t.Errorf("the new cluster has %v, want the settings in the backup", next.Agreed())
	}
	wantRestore(t, exitFailed, []string{dir}, "already exists")

	// Restore a single replica, as its host would, into an existing directory.
	one := func(code int, edit func(*config.Config), parts ...string) {
		t.Helper()
		c := *next
		c.DataDir, c.Sealed = filepath.Join(dir, "again"), nil
		edit(&c)
		file := filepath.Join(dir, "again.yaml")
		if err := os.WriteFile(file, must(c.YAML()), 0o600); err != nil {
			t.Fatal(err)
		}
		wantRestore(t, code, []string{"-c", file, "-i", "1"}, parts...)
	}
	touch(t, dir, "again/1/lost+found/x", "again/1/restoring/x", "again/1/state/x")
	one(exitFailed, func(c *config.Config) { c.Admins = first.Admins }, "who was removed before the backup")
	one(exitFailed, func(c *config.Config) { c.RulesVersion = 0 }, "a version cannot be lowered")
	one(exitFailed, func(c *config.Config) { c.AppVersion = 2 }, "supports only versions up to 0")
	touch(t, dir, "again/1/.DS_Store")
	one(exitOK, func(c *config.Config) { c.MaxClients, c.RulesVersion = 10000, 3 },
		"max_clients is 10000 in the new configuration, but 20000 in the backup", "rules_version is 3",
		"who is not in the backup")
	one(exitFailed, func(*config.Config) {}, "already exists and is not empty")
}

func TestRestoreLeavesOtherFilesAlone(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{adminKey}, {"data/0/x"}, {adminKey, unfinishedName, "notes"}} {
		dir := t.TempDir()
		touch(t, dir, names...)
		wantRestore(t, exitFailed, []string{dir}, "already exists")
		if entries, err := os.ReadDir(dir); err != nil || len(entries) != len(names) {
			t.Errorf("the directory held %q and now holds %v (error: %v), want it unchanged", names, entries, err)
		}
	}
}

func TestTwoRestoresDoNotShareADirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	running, err := openClusterDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	wantRestore(t, exitFailed, []string{dir}, "another restore is filling")
	if err := running.abandon(); err != nil {
		t.Fatal(err)
	}
}

func TestRestoreWarnsIfOnePartyGetsAClusterOfSeveral(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		file, from := backedUp(t, func(t testing.TB, n int, extra string) *replicatest.Cluster {
			files, lines := replicatest.MakeKeys(t, n)
			_, other := replicatest.MakeKeys(t, 1)
			admin := must(keys.MakeClient(filepath.Join(t.TempDir(), adminKey), "admin"))
			extra += fmt.Sprintf("durability: disk\nclient_auth: signature\n"+
				"rules_version: 1\nadmin_quorum: 2\nadmins: [%s, %s]\n",
				crypto.FormatPublicKey(keys.Public(ed25519.PrivateKey(admin))), strings.TrimPrefix(other[0], ", key: "))
			c := replicatest.StartWith(t, t.TempDir(), files, lines, extra)
			c.Admin = admin
			c.RestartAll() // The new connections present the administrator's key.
			return c
		})
		b := newTestbed(0, untilEnd)
		code := b.main([]string{"restore", file, filepath.Join(t.TempDir(), "new"), "--from", from})
		out, warning := b.stdout.String(), b.stderr.String()
		if code != exitOK || !strings.Contains(out, "one of 3 administrators, of whom 2 must approve") ||
			!strings.Contains(warning, "you now hold the keys of all 4 replicas") {
			t.Errorf("got exit code %d, want 0 and a warning that one party holds all keys:\n%s%s", code, out, warning)
		}
	})
}
