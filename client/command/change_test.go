//go:build !quick

package command

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// edit replaces the text of the administrator's configuration file.
func (r *running) edit(t *testing.T, edit func(string) string) {
	t.Helper()
	text, err := os.ReadFile(r.file)
	if err == nil {
		err = os.WriteFile(r.file, []byte(edit(string(text))), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// shared returns the configuration that "member list --file" prints.
func (r *running) shared(t *testing.T) *config.Config {
	t.Helper()
	cfg, err := config.Parse("new.yaml", []byte(r.want(t, exitOK, "member", "list", "--file")))
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestAChangeTakesNoValuesFromTheLocalFile(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8\nmax_state_bytes: 4 GiB")
		_, own, _ := strings.Cut(freeAddr(t), ":")
		r.edit(t, strings.NewReplacer(
			fmt.Sprintf(" port: %d,", r.Config.Nodes[3].Port), " port: "+own+",",
			"max_state_bytes: 4 GiB", "# the default\nmax_state_bytes: 1 GiB",
		).Replace)
		r.wants(t, exitOK, "is out of date (max_clients, max_state_bytes)", "member", "set", "max_clients=20000")
		got := r.shared(t)
		if !slices.Equal(got.Nodes, r.Config.Nodes) || got.MaxStateBytes != r.Config.MaxStateBytes ||
			got.MaxClients != 20000 {
			t.Errorf("got nodes %v, max_state_bytes %d and max_clients %d, want only max_clients changed",
				got.Nodes, got.MaxStateBytes, got.MaxClients)
		}
		// Nothing listens at the file's own address for replica 3, so the command uses the one that the cluster has recorded.
		if out := r.want(t, exitOK, "status"); strings.Count(out, "normal") != 4 {
			t.Errorf("want 4 normal replicas in the status, got:\n%s", out)
		}

		r.wants(t, exitOK, "updated max_clients, max_state_bytes in", "member", "list", "--write")
		r.edit(t, func(text string) string {
			for _, want := range []string{" port: " + own + ",", "# the default\nmax_state_bytes: 4 GiB", "max_clients: 20000"} {
				if !strings.Contains(text, want) {
					t.Errorf("the file lacks %q:\n%s", want, text)
				}
			}
			return text
		})

		r.StopReplica(0)
		r.wants(t, exitFailed, "replica 0 does not answer", "member", "key", "0")
		r.StopReplica(1)
		r.wants(t, exitFailed, "2 of 4 voters answer", "member", "list", "--file")
		r.wants(t, exitOK, "warning: using the members of epoch 1", "member", "list")
		r.wants(t, exitFailed, "warning: using the members of epoch 1", "dump")
	})
}

func TestOfTwoChangesAtOnceNeitherUndoesTheOther(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		var codes [2]int
		var wg sync.WaitGroup
		for i, value := range []string{"max_clients=20000", "max_batch=77"} {
			wg.Go(func() {
				time.Sleep(time.Duration(i) * 10 * time.Millisecond)
				codes[i] = newTestbed("").main([]string{"member", "set", value, "-c", r.file})
			})
		}
		wg.Wait()
		got := r.shared(t)
		if !slices.Contains(codes[:], exitOK) || (codes[0] == exitOK) != (got.MaxClients == 20000) ||
			(codes[1] == exitOK) != (got.MaxBatch == 77) {
			t.Errorf("the exit codes %v do not match the cluster's max_clients %d and max_batch %d, or both changes failed",
				codes, got.MaxClients, got.MaxBatch)
		}
	})
}

func TestVersionsAndPeerPortsWithAReplicaDown(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		r.wants(t, exitFailed, "supports app_version 0, not 2", "member", "set", "app_version=2", "--force")
		r.StopReplica(3)
		r.wants(t, exitFailed, "or pass --force", "member", "set", "rules_version=1")
		r.wants(t, exitOK, "epoch 1 begins", "member", "set", "rules_version=1", "--force")
		r.wants(t, exitUsage, "cannot be lowered", "member", "set", "rules_version=0")
		r.wants(t, exitOK, "rules_version 1, app_version 0", "member", "list")

		newKey := func() string { return keyFile(t, filepath.Join(t.TempDir(), "new", "replica.pem")) }
		r.wants(t, exitOK, "Start replica 3 again", "member", "key", "3", newKey())
		r.want(t, exitOK, "member", "replace", "3", r.Addr(3), newKey())
		if got, want := r.shared(t).Nodes[3].PeerPort, r.Config.Nodes[3].PeerPort; got != want {
			t.Errorf("the peer port is %d, want %d as before", got, want)
		}
	})
}

func TestWritingAFileKeepsItsCommentsItsModeAndItsID(t *testing.T) {
	const before = `# Our cluster.
nodes:
  - {host: a, port: 1} # in Oslo
  # The next one is in Rome.
  - host: b
    port: 1 # behind a firewall
  - {host: c, port: 1}
  - {host: d, port: 1}

# Limits.
max_clients: 5000 # enough

data_dir: /srv/pbft
`
	dir := t.TempDir()
	name, link := filepath.Join(dir, "real.yaml"), filepath.Join(dir, "pbft.yaml")
	if err := os.WriteFile(name, []byte(before), 0o400); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(name, link); err != nil {
		t.Skip(err)
	}
	next, err := config.Load(link)
	if err != nil {
		t.Fatal(err)
	}
	next.Nodes[1].Host, next.MaxClients = "e", 6000
	if err := newTestbed("").writeFile(link, []string{"nodes", "max_clients"}, next); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"# Our cluster.\nnodes:", "} # in Oslo\n  # The next one is in Rome.\n  - host: e\n    port: 1 # behind a firewall",
		"}\n\n# Limits.\nmax_clients: 6000 # enough\n\ndata_dir: /srv/pbft\n", fmt.Sprintf("%x", next.ClusterID[:]),
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the file lacks %q:\n%s", want, text)
		}
	}
	if info, err := os.Stat(name); err != nil || info.Mode().Perm() != 0o400 {
		t.Errorf("the file has changed its mode: %v, %v", info, err)
	}
}
