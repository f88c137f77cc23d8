//go:build !quick

package command

import (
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
	sampleBackup = "../backup/testdata/version2.pbft"
	sampleFirst  = "../backup/testdata/version2-first.yaml"
	sampleLast   = "../backup/testdata/version2-last.yaml"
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
	got := b.main(append([]string{"recover", "restore", sampleBackup, "--from", sampleFirst}, args...))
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
	last, dir := mustLoad(t, sampleLast), t.TempDir()
	touch(t, dir, unfinishedName, adminKey, "replica-0.pem", "data/0/restoring/x") // left by an interrupted restore
	touch(t, dir, ".DS_Store")
	wantRestore(t, exitOK, []string{dir}, "keys that have since been retired", last.Admins[0], "max_clients         20000")
	next := mustLoad(t, filepath.Join(dir, defaultConfig))
	if next.MaxClients != 20000 || !slices.Equal(next.Admins[1:], last.Admins) || next.RulesVersion != last.RulesVersion {
		t.Errorf("the new cluster has %v, want the settings in the backup", next.Agreed())
	}
	wantRestore(t, exitFailed, []string{dir}, "already exists")
}

func TestRestoreRefusesSettingsThatDoNotFitTheBackup(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]string{
		"admins=" + strings.Join(mustLoad(t, sampleFirst).Admins, ","): "who was removed before the backup",
		"app_version=2": "supports only versions up to 0",
	} {
		wantRestore(t, exitFailed, []string{t.TempDir(), "--set", setting}, want)
	}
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
				crypto.FormatPublicKey(keys.Public(admin)), strings.TrimPrefix(other[0], ", key: "))
			c := replicatest.StartWith(t, t.TempDir(), files, lines, extra)
			c.Admin = admin
			c.RestartAll() // The new connections present the administrator's key.
			return c
		})
		b := newTestbed(0, untilEnd)
		code := b.main([]string{"recover", "restore", file, filepath.Join(t.TempDir(), "new"), "--from", from})
		out, warning := b.stdout.String(), b.stderr.String()
		if code != exitOK || !strings.Contains(out, "one of 3 administrators, of whom 2 must approve") ||
			!strings.Contains(warning, "you now hold the keys of all 4 replicas") {
			t.Errorf("got exit code %d, want 0 and a warning that one party holds all keys:\n%s%s", code, out, warning)
		}
	})
}
