//go:build linux

package compat

import (
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

type etcdctl struct {
	t    *testing.T
	addr string
}

func (e etcdctl) command(line string) *exec.Cmd {
	args := []string{"--endpoints", e.addr, "--dial-timeout", "1m", "--command-timeout", "1m"}
	return direct(exec.Command(cluster.Program(e.t, "etcdctl"), append(args, strings.Fields(line)...)...))
}

// want runs a command, and returns its output, which must contain text.
func (e etcdctl) want(line, text string) string {
	e.t.Helper()
	out := cluster.Output(e.t, e.command(line))
	if !strings.Contains(out, text) {
		e.t.Fatalf("etcdctl %s printed %q, want %q", line, out, text)
	}
	return out
}

func (e etcdctl) wantError(line, text string) {
	e.t.Helper()
	out, err := e.command(line).CombinedOutput()
	if err == nil || !strings.Contains(string(out), text) {
		e.t.Fatalf("etcdctl %s printed %q and ended with %v, want an error with %q", line, out, err, text)
	}
}

func TestEtcdctl(t *testing.T) {
	skipUnlessAsked(t)
	underEachFault(t, func(t *testing.T, to target) {
		e := etcdctl{t, to.addr}
		e.want("put colour green", "OK")
		watch := cluster.Background(t, e.command("watch --rev 2 --prefix col"))
		watch.AwaitLog(t, "PUT\ncolour\ngreen\n")
		leader := cluster.Background(t, e.command("elect president alice"))
		leader.AwaitLog(t, "alice")
		rival := cluster.Background(t, e.command("elect president bob"))

		to.disturb()
		e.want("put colour red --prev-kv", "OK\ncolour\ngreen\n")
		e.want("get colour --rev 2", "colour\ngreen\n")
		txn := e.command("txn")
		txn.Stdin = strings.NewReader("value(\"colour\") = \"red\"\n\nput cold yes\n\nput cold no\n\n")
		if out := cluster.Output(t, txn); !strings.HasPrefix(out, "SUCCESS") {
			t.Fatalf("the transaction printed %q", out)
		}
		e.want("get --prefix col --order DESCEND", "colour\nred\ncold\nyes\n")
		e.want("del colour", "1")
		watch.AwaitLog(t, "PUT\ncolour\ngreen\nPUT\ncolour\nred\nPUT\ncold\nyes\nDELETE\ncolour\n")
		if strings.Contains(rival.Log(), "bob") {
			t.Fatal("there are two presidents")
		}
		check(t, leader.Signal(syscall.SIGTERM)) // This makes it resign.
		rival.AwaitLog(t, "bob")
		e.want("lock door echo locked", "locked")

		lease := strings.Fields(e.want("lease grant 600", "granted with TTL(600s)"))[1]
		e.want("put visitor here --lease "+lease, "OK")
		e.want("lease keep-alive --once "+lease, "keepalived with TTL(600)")
		e.want("lease timetolive --keys "+lease, "attached keys([visitor])")
		e.want("lease list", lease)
		e.want("lease revoke "+lease, "revoked")
		e.want("get visitor --count-only -w fields", `"Count" : 0`)

		e.want("compact 4", "compacted revision 4")
		e.wantError("get colour --rev 2", "required revision has been compacted")
		e.want("member list", "http://"+to.addr)
		e.want("endpoint status --cluster", "3.7.0")
		e.want("endpoint health", "is healthy")
		e.want("alarm disarm", "")
		e.want("defrag", "Finished defragmenting")
		e.want("snapshot save "+t.TempDir()+"/snapshot", "Snapshot saved")
		e.wantError("member remove 1", "pbft member")
		e.wantError("auth enable", "users")
	})
}
