//go:build !quick

package command

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// TestInitMakesAClusterWithKeys checks that replicas start with the files that init writes, and that the key command
// prints the configured public key for each key file.
func TestInitMakesAClusterWithKeys(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	b := newTestbed(0, untilEnd)
	if code := b.main([]string{"init", dir}); code != exitOK {
		t.Fatalf("exit code %d: %s", code, b.stderr.String())
	}
	file := filepath.Join(dir, "pbft.yaml")
	if out := b.stdout.String(); !strings.Contains(out, "private key of replica 3\n") ||
		!strings.Contains(out, "--all -c "+file) {
		t.Errorf("the output lacks the key files or the start command: %s", out)
	}
	cfg, err := config.Load(file)
	if err != nil || !cfg.Keyed() || cfg.Derived() {
		t.Fatalf("got keyed %t and error %v, want a configuration with keys and an explicit cluster id", cfg.Keyed(), err)
	}
	if text, err := os.ReadFile(filepath.Join(dir, ".gitignore")); !strings.Contains(string(text), "/*.pem\n") ||
		!strings.Contains(string(text), "/*.secret\n") {
		t.Errorf("got the .gitignore %q (%v), want one that covers the private keys and passwords", text, err)
	}
	if cfg.RulesVersion != rules.Latest {
		t.Errorf("rules_version is %d, want %d", cfg.RulesVersion, rules.Latest)
	}
	if want := filepath.Join(dir, "data"); cfg.DataDir != want {
		t.Errorf("data_dir is %s, want %s", cfg.DataDir, want)
	}
	for i, n := range cfg.Nodes {
		k := newTestbed(0, untilEnd)
		if code := k.main([]string{"key", keyFile(file, i)}); code != exitOK || k.stdout.String() != n.Key+"\n" {
			t.Errorf("key of replica %d: exit code %d, %q, want %s", i, code, k.stdout.String(), n.Key)
		}
	}
	all := newTestbed(4, untilEnd, syscall.SIGTERM)
	if code := all.main([]string{"--all", "-c", file}); code != exitOK {
		t.Errorf("exit code %d: %s", code, all.stderr.String())
	}
	for i, o := range all.options {
		if o.KeyFile != filepath.Join(dir, "replica-"+string(rune('0'+i))+".pem") {
			t.Errorf("replica %d has the wrong key file %q", i, o.KeyFile)
		}
	}
	if out := all.stdout.String(); !strings.Contains(out, "-c "+file+" submit 'hello'") {
		t.Errorf("the output does not suggest a submit command: %s", out)
	}
	again := newTestbed(0, untilEnd)
	if code := again.main([]string{"init", dir}); code != exitFailed ||
		!strings.Contains(again.stderr.String(), "already exists") {
		t.Errorf("a second init gave exit code %d, want a refusal to overwrite: %s", code, again.stderr.String())
	}
}

func TestInitChoosesTheApplication(t *testing.T) {
	for _, flag := range []string{"--app", "--state-machine"} {
		dir, b := t.TempDir(), newTestbed(0, untilEnd)
		code := b.main([]string{"init", dir, flag, "etcd"})
		if code != exitOK || !strings.Contains(b.stdout.String(), "etcdctl put") {
			t.Fatalf("%s: exit code %d: %s%s", flag, code, b.stdout.String(), b.stderr.String())
		}
		cfg, err := config.Load(filepath.Join(dir, "pbft.yaml"))
		if err != nil || cfg.StateMachine != "etcd" || cfg.MaxOperationBytes() < 1536<<10 {
			t.Errorf("%s: the cluster is not ready for etcd's largest request: %+v, %v", flag, cfg, err)
		}
	}
	dir, b := filepath.Join(t.TempDir(), "c"), newTestbed(0, untilEnd)
	code := b.main([]string{"init", dir, "--app", "redis"})
	if code != cli.ExitInvalid || !strings.Contains(b.stderr.String(), `log, program, got "redis"`) || exists(dir) {
		t.Errorf("an unknown application gave exit code %d, want 2 and no files: %s", code, b.stderr.String())
	}
}

func TestInitForHosts(t *testing.T) {
	for _, test := range []struct{ hosts, want string }{
		{"a.example,b.example:4000,10.0.0.3,[fd00::1]", "a.example:30000 b.example:4000 10.0.0.3:30000 [fd00::1]:30000"},
		{"a.example,a.example,a.example,a.example", "a.example:30000 a.example:30001 a.example:30002 a.example:30003"},
		{"a.example,b.example:x", `must be HOST or HOST:PORT, got "b.example:x"`},
		{"a.example, B.Example., c.example:4000 , d.example",
			"a.example:30000 b.example:30000 c.example:4000 d.example:30000"},
		{"a.example,b.example,c.example,[fe80::1%eth0]:4000", "[fe80::1%eth0]:4000"},
		{"a.example,b.example,c.example,[fe80::1%a/b]:4000", "the zone after % must be the name"},
		{"a.example,b.example,c.example,d.example,", `got ""`},
		{"a.example,b.example", "got 2; fewer than 4 cannot tolerate any fault"},
	} {
		dir := filepath.Join(t.TempDir(), "c")
		b := newTestbed(0, untilEnd)
		code := b.main([]string{"init", dir, "--hosts", test.hosts})
		got := b.stderr.String()
		if code == exitOK {
			cfg, err := config.Load(filepath.Join(dir, "pbft.yaml"))
			if err != nil {
				t.Fatal(err)
			}
			if cfg.DataDir != "data" {
				t.Errorf("%s: data_dir is %s, which is specific to this machine", test.hosts, cfg.DataDir)
			}
			var addrs []string
			for _, n := range cfg.Nodes {
				addrs = append(addrs, n.Addr())
			}
			got = strings.Join(addrs, " ")
		} else if files, _ := os.ReadDir(dir); len(files) > 0 {
			t.Errorf("%s: init refused, but left files behind: %v", test.hosts, files)
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%s: exit code %d, %q, want %q", test.hosts, code, got, test.want)
		}
	}
}

func TestInitSaysWhichHostMayHaveEachKey(t *testing.T) {
	runs(t, exitOK, "private key of replica 3, which only d may have", "init", t.TempDir(), "--hosts", "a,b,c,d")
}
