//go:build !quick

package command

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/server/replica"
)

// The tests of this package must never use the files of a cluster that the developer's shell points to.
func init() {
	for _, name := range []string{"PBFT_CONFIG", "PBFT_KEY", "PBFT_INDEX", "PBFT_DATA_DIR", "PBFT_LISTEN"} {
		_ = os.Unsetenv(name) // Unsetenv cannot fail for these names.
	}
}

// enterHost changes to a new directory with the configuration of a cluster with keys, and with the given key files.
// files maps the name of each key file to the cluster's file from which it is copied, or to "" for a key that the
// cluster does not know.
func enterHost(t *testing.T, files map[string]string) {
	t.Helper()
	cluster := t.TempDir()
	b := newTestbed(0, untilEnd)
	if code := b.main([]string{"init", cluster, "--hosts", "a.example,b.example,c.example,d.example"}); code != exitOK {
		t.Fatalf("init: exit code %d: %s", code, &b.stderr)
	}
	t.Chdir(t.TempDir())
	err := os.Link(filepath.Join(cluster, defaultConfig), defaultConfig)
	for name, source := range files {
		switch {
		case err != nil:
		case source == "":
			_, err = keys.MakeKey(name)
		default:
			err = os.Link(filepath.Join(cluster, source), name)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

// startOne runs the program, expects it to start one replica, and returns that replica's options.
func startOne(t *testing.T, args ...string) replica.Options {
	t.Helper()
	b := newTestbed(1, untilEnd, syscall.SIGTERM)
	if code := b.main(append([]string{}, args...)); code != exitOK || len(b.options) != 1 {
		t.Fatalf("%q: got exit code %d and %d replicas, want 0 and 1: %s", args, code, len(b.options), &b.stderr)
	}
	return b.options[0]
}

func TestAReplicaFindsItsIndex(t *testing.T) {
	for _, tt := range []struct {
		name     string
		keys     map[string]string
		data     []string
		args     []string
		wantFile string
	}{
		{name: "key from init", keys: map[string]string{"replica-2.pem": "replica-2.pem"}, wantFile: "replica-2.pem"},
		{name: "founder's key", keys: map[string]string{"replica.pem": "replica-2.pem"}, wantFile: "replica.pem"},
		{name: "misnamed key", keys: map[string]string{"replica-0.pem": "replica-2.pem"}, wantFile: "replica-0.pem"},
		{name: "given key", keys: map[string]string{"my.pem": "replica-2.pem", "replica-1.pem": "replica-1.pem"},
			args: []string{"--key", "my.pem"}, wantFile: "my.pem"},
		{name: "the next key has taken effect",
			keys: map[string]string{"replica.pem": "", "replica-2.pem.next": "replica-2.pem"}, wantFile: "replica.pem"},
		{name: "the key is newer than the file", keys: map[string]string{"replica.pem": ""},
			data: []string{"2"}, wantFile: "replica.pem"},
		{name: "the key is newer than the file, and the data directory is shared",
			keys: map[string]string{"replica-2.pem": ""}, data: []string{"1", "2"}, wantFile: "replica-2.pem"},
		{name: "the key takes precedence over old data", keys: map[string]string{"replica.pem": "replica-2.pem"},
			data: []string{"1"}, wantFile: "replica.pem"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			enterHost(t, tt.keys)
			for _, dir := range tt.data {
				if err := os.MkdirAll(filepath.Join("data", dir), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			if o := startOne(t, tt.args...); o.Index != 2 || o.KeyFile != tt.wantFile {
				t.Errorf("started replica %d with %s, want replica 2 with %s", o.Index, o.KeyFile, tt.wantFile)
			}
		})
	}
}

func TestAReplicaDoesNotGuessItsIndex(t *testing.T) {
	for want, keys := range map[string]map[string]string{
		"there is no replica.pem or replica-INDEX.pem beside pbft.yaml": nil,
		"the key in replica-2.pem does not belong to any replica":       {"replica-2.pem": ""},
		"keys or data of the replicas [1 2]": {
			"replica-1.pem": "replica-1.pem", "replica-2.pem": "replica-2.pem",
		},
	} {
		t.Run(want, func(t *testing.T) {
			enterHost(t, keys)
			b := newTestbed(1, untilEnd, syscall.SIGTERM)
			if code := b.main([]string{}); code != exitUsage || !strings.Contains(b.stderr.String(), want) {
				t.Errorf("got exit code %d, want 2 and an explanation; stderr: %s", code, &b.stderr)
			}
		})
	}
}

func TestFlagsOverrideTheEnvironmentWhichOverridesTheFile(t *testing.T) {
	enterHost(t, map[string]string{"env.pem": "replica-1.pem", "flag.pem": "replica-3.pem"})
	if err := os.Rename(defaultConfig, "shared.yaml"); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PBFT_CONFIG", "shared.yaml")
	t.Setenv("PBFT_KEY", "env.pem")
	t.Setenv("PBFT_DATA_DIR", "env-data")
	t.Setenv("PBFT_LISTEN", ":30000")
	if o := startOne(t); o.Index != 1 || o.Config.DataDir != "env-data" || o.Config.Listen != "0.0.0.0" {
		t.Errorf("got replica %d, data_dir %q and listen %q, want the values from the environment",
			o.Index, o.Config.DataDir, o.Config.Listen)
	}
	t.Setenv("PBFT_CONFIG", "absent.yaml")
	o := startOne(t, "-c", "shared.yaml", "--key", "flag.pem", "--data-dir", "flag-data", "--listen", "[::1]")
	if o.Index != 3 || o.Config.DataDir != "flag-data" || o.Config.Listen != "::1" {
		t.Errorf("got replica %d, data_dir %q and listen %q, want the values from the flags",
			o.Index, o.Config.DataDir, o.Config.Listen)
	}
}

func TestAllIgnoresTheVariablesForASingleReplica(t *testing.T) {
	t.Setenv("PBFT_INDEX", "1")
	t.Setenv("PBFT_KEY", "alice.pem")
	b := newTestbed(4, untilEnd, syscall.SIGTERM)
	if code := b.main([]string{"--all", "-c", sample}); code != exitOK || len(b.options) != 4 {
		t.Errorf("got exit code %d and %d replicas, want 0 and 4: %s", code, len(b.options), &b.stderr)
	}
}

func TestInvalidHostSettingsAreRefused(t *testing.T) {
	for _, tt := range []struct{ name, value, want string }{
		{"PBFT_LISTEN", "0.0.0.0", `listen must be a loopback address`}, // The sample has no keys.
		{"PBFT_LISTEN", "127.0.0.1:9", "the configuration gives replica 1 the port 30001"},
		{"PBFT_LISTEN", "a b", `--listen or PBFT_LISTEN: listen must be a host name`},
		{"PBFT_DATA_DIR", "$STATE/pbft", `--data-dir or PBFT_DATA_DIR: cannot use "$STATE/pbft"`},
		{"PBFT_INDEX", "one", `PBFT_INDEX must be a valid value for --index, got "one"`},
	} {
		t.Run(tt.name+"="+tt.value, func(t *testing.T) {
			t.Setenv("PBFT_INDEX", "1")
			t.Setenv(tt.name, tt.value)
			b := newTestbed(1, untilEnd, syscall.SIGTERM)
			if code := b.main([]string{"-c", sample}); code != exitUsage || !strings.Contains(b.stderr.String(), tt.want) {
				t.Errorf("got exit code %d, want 2 and an explanation; stderr: %s", code, &b.stderr)
			}
		})
	}
}
