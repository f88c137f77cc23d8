//go:build linux

package compat

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// A target is the proxy of a cluster into which a fault is injected.
type target struct {
	addr string
	// disturb must be called halfway through a test. It kills the primary, unless a replica is already lying.
	disturb func()
}

// underEachFault runs a test on two new clusters.
func underEachFault(t *testing.T, test func(*testing.T, target)) {
	t.Run("killed", func(t *testing.T) {
		c := cluster.Start(t, cluster.Options{})
		_, primary := c.Lead()
		test(t, target{c.StartProxy().Addr, c.Replica(primary).Kill})
		if c.Replica(primary).Running() {
			t.Error("the test has not killed the primary")
		}
	})
	t.Run("liar", func(t *testing.T) {
		c := cluster.Start(t, cluster.Options{Lie: "replies"}) // The liar is the primary.
		p := c.StartProxy()
		before := len(p.Log())
		test(t, target{p.Addr, func() {}})
		// Not every read reaches the liar, so a program with few reads may meet only its false replies to writes.
		if !strings.Contains(c.Replica(0).Log(), "liar: ") && !strings.Contains(p.Log()[before:], "outvoted") {
			t.Error("the liar has falsified none of the program's answers")
		}
	})
}

func skipUnlessAsked(t *testing.T) {
	if os.Getenv("PBFT_COMPAT") == "" {
		t.Skip(`run "make etcd-compat"`)
	}
}

// need returns the path of an external program. If the environment variable is set, it overrides the usual name.
func need(t *testing.T, variable, name, source string) string {
	t.Helper()
	skipUnlessAsked(t)
	path, err := exec.LookPath(cmp.Or(os.Getenv(variable), name))
	if err != nil {
		t.Fatalf("%v; install %s, or set %s to the program's path", err, source, variable)
	}
	return path
}

// direct makes a command ignore any HTTP proxy in the environment, and any settings meant for another etcd.
func direct(cmd *exec.Cmd) *exec.Cmd {
	for _, setting := range os.Environ() {
		name, _, _ := strings.Cut(strings.ToUpper(setting), "=")
		if !strings.HasSuffix(name, "_PROXY") && !strings.HasPrefix(name, "ETCD") {
			cmd.Env = append(cmd.Env, setting)
		}
	}
	return cmd
}

// runScript runs a client's script before and after the disturbance, under different prefixes.
func runScript(t *testing.T, program, script string, env ...string) {
	underEachFault(t, func(t *testing.T, to target) {
		for _, prefix := range []string{"/before/", "/after/"} {
			cmd := direct(exec.CommandContext(t.Context(), program, filepath.Join("testdata", script), to.addr, prefix))
			cmd.Env = append(cmd.Env, env...)
			if out := cluster.Output(t, cmd); !strings.HasSuffix(out, "PASS\n") {
				t.Fatalf("%s ended early:\n%s", script, out)
			}
			to.disturb()
		}
	})
}

func TestPython(t *testing.T) {
	runScript(t, need(t, "PYTHON", "/usr/bin/python3", "Debian's python3-etcd3 and python3-etcd3gw"), "client.py")
}

// needNode installs the etcd3 package. It returns the path of Node.js, and the variable that lets it find the package.
func needNode(t *testing.T) (node, modules string) {
	node, npm, dir := need(t, "NODE", "node", "Node.js"), need(t, "NPM", "npm", "npm"), t.TempDir()
	cluster.Output(t, exec.Command(npm, "install", "--prefix", dir, "--ignore-scripts", "--no-audit", "etcd3@1.1.2"))
	return node, "NODE_PATH=" + filepath.Join(dir, "node_modules")
}

func TestNode(t *testing.T) {
	node, modules := needNode(t)
	runScript(t, node, "client.js", modules)
}
