//go:build linux

package compat

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// patroniConfig is the configuration of one node. The timeouts are the shortest that Patroni accepts with a
// retry_timeout that outlasts a view change.
const patroniConfig = `scope: %[7]s
name: %[1]s
etcd3: {host: %[2]q}
restapi: {listen: %[3]q, connect_address: %[3]q}
bootstrap:
  dcs: {ttl: 24, loop_wait: 2, retry_timeout: 10}
  initdb: [no-sync, {auth: trust}]
postgresql:
  listen: %[4]q
  connect_address: %[4]q
  data_dir: %[5]s/data
  pgpass: %[5]s/pgpass
  bin_dir: %[6]s
  parameters: {unix_socket_directories: %[5]s, fsync: "off", shared_buffers: 16MB}
  basebackup: {checkpoint: fast}
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator, password: compat}
watchdog: {mode: "off"}
`

// A patroniNode is Patroni with its PostgreSQL server.
type patroniNode struct {
	*cluster.Process
	t         *testing.T
	dir, bin  string
	api, addr string
}

func startPatroni(t *testing.T, patroni, bin, scope, name, endpoint string, env ...string) *patroniNode {
	dir, err := os.MkdirTemp("", "patroni-") // The parent of t.TempDir is closed to other users.
	check(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	n := &patroniNode{t: t, dir: dir, bin: bin}
	n.api, n.addr = testport.Addr(testport.Reserve(t)), testport.Addr(testport.Reserve(t))
	file := filepath.Join(dir, "patroni.yml")
	check(t, os.WriteFile(file, fmt.Appendf(nil, patroniConfig, name, endpoint, n.api, n.addr, dir, bin, scope), 0o644))
	cmd := exec.Command(patroni, file)
	cmd.Dir, cmd.Env = dir, append(env, "HOME="+dir, "no_proxy=*")
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root.
		nobody, err := user.Lookup("nobody")
		check(t, err)
		uid, _ := strconv.Atoi(nobody.Uid)
		gid, _ := strconv.Atoi(nobody.Gid)
		check(t, os.Chown(dir, uid, gid))
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	}
	n.Process = cluster.Background(t, cmd)
	t.Cleanup(n.crash)
	return n
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// crash kills Patroni, so that it cannot give up its lease, and stops the server, which is in another process group.
func (n *patroniNode) crash() {
	n.Kill()
	file := filepath.Join(n.dir, "data", "postmaster.pid")
	text, _ := os.ReadFile(file) // The server is not running if the file is missing.
	first, _, _ := strings.Cut(string(text), "\n")
	if pid, err := strconv.Atoi(first); err == nil && pid > 1 {
		_ = syscall.Kill(pid, syscall.SIGQUIT) // It may have ended by itself.
		_ = os.Remove(file)                    // The process ID may soon be reused.
	}
}

// awaitRole waits until Patroni reports the role "primary" or "replica".
func (n *patroniNode) awaitRole(role string) {
	n.t.Helper()
	cluster.Await(n.t, func() error {
		if !n.Running() {
			n.t.Fatal("Patroni has ended")
		}
		r, err := http.Get("http://" + n.api + "/" + role)
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if r.StatusCode != http.StatusOK {
			return fmt.Errorf("the node is not the %s: %s", role, r.Status)
		}
		return nil
	})
}

// awaitResult repeats a statement until it prints want.
func (n *patroniNode) awaitResult(statement, want string) {
	n.t.Helper()
	cluster.Await(n.t, func() error {
		psql := exec.Command(filepath.Join(n.bin, "psql"), "-XAtc", statement, "postgresql://postgres@"+n.addr)
		out, err := psql.CombinedOutput()
		if err != nil || strings.TrimSpace(string(out)) != want {
			return errors.Join(fmt.Errorf("%s gave %q, want %q", statement, out, want), err)
		}
		return nil
	})
}

// needPatroni returns the path of Patroni, and the directory of PostgreSQL's programs.
func needPatroni(t *testing.T) (patroni, bin string) {
	patroni = need(t, "PATRONI", "patroni", "Debian's patroni and python3-etcd")
	installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres") // The pattern is valid.
	return patroni, filepath.Dir(need(t, "POSTGRES", cmp.Or(append(installed, "postgres")...), "Debian's postgresql"))
}

func TestPatroniFailsOver(t *testing.T) {
	patroni, bin := needPatroni(t)
	underEachFault(t, func(t *testing.T, to target) {
		first := startPatroni(t, patroni, bin, "compat", "first", to.addr)
		first.awaitRole("primary")
		second := startPatroni(t, patroni, bin, "compat", "second", to.addr)
		second.awaitRole("replica")
		first.awaitResult("create table colours as select 'green' as name", "SELECT 1")
		second.awaitResult("select name from colours", "green")

		to.disturb()
		_, err := cluster.Client(t, to.addr).Put(t.Context(), "view", "changed")
		check(t, err)
		renewals := func() int { return strings.Count(first.Log(), "the leader with the lock") }
		before := renewals()
		cluster.Await(t, func() error {
			if renewals() < before+2 {
				return errors.New("the first node has not renewed its lock")
			}
			return nil
		})
		second.awaitRole("replica")

		first.crash()
		second.awaitRole("primary")
		second.awaitResult("insert into colours values ('red')", "INSERT 0 1")
		second.awaitResult("select count(*) from colours", "2")
	})
}
