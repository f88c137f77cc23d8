//go:build linux

package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// startEtcdWithUsers starts a real etcd with authentication. Its user root has the password "green", and web, which has
// no role, has the password "blue".
func startEtcdWithUsers(t *testing.T) etcdctl {
	client, peer := testport.Addr(testport.Reserve(t)), "http://"+testport.Addr(testport.Reserve(t))
	cluster.Background(t, direct(exec.Command(cluster.Program(t, "etcd"),
		"--data-dir", t.TempDir(), "--unsafe-no-fsync", "--log-level", "error",
		"--listen-client-urls", "http://"+client, "--advertise-client-urls", "http://"+client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer)))

	e := etcdctl{t, client}
	e.want("put colour red", "OK")
	e.want("user add root:green", "created")
	e.want("user add web:blue", "created")
	e.want("auth enable", "Authentication Enabled")
	return e
}

// outcome returns the exit status and the messages of a command, without the lines of its log.
func outcome(cmd *exec.Cmd) string {
	out, err := cmd.CombinedOutput()
	text := fmt.Sprintln(err)
	for line := range strings.Lines(string(out)) {
		if !strings.HasPrefix(line, "{") {
			text += line
		}
	}
	return text
}

// refusals returns what various clients report for a wrong or missing password.
func refusals(t *testing.T, addr string, node func(addr, password string) *exec.Cmd) map[string]string {
	got := map[string]string{}
	for _, line := range []string{
		"--user root:wrong get k", "--user nobody:green get k",
		"get k", "put k v", "del k", "watch k", "lease grant 60", "lease list", "lock door", "alarm list", "user list",
	} {
		got["etcdctl "+line] = outcome(etcdctl{t, addr}.command(line))
	}

	got["Node, wrong"] = outcome(node(addr, "wrong"))
	got["Node, missing"] = outcome(node(addr, ""))

	ctx, cancel := context.WithTimeout(t.Context(), cluster.Patience)
	defer cancel()
	describe := func(_ any, err error) string { return fmt.Sprintf("%T: %v", err, err) }
	stranger := cluster.Client(t, addr)
	watch := <-stranger.Watch(ctx, "k")
	got["Go, wrong"] = describe(logIn(t, addr, "wrong"))
	got["Go, get"] = describe(stranger.Get(ctx, "k"))
	got["Go, status"] = describe(stranger.Status(ctx, addr))
	got["Go, keep-alive"] = describe(stranger.KeepAliveOnce(ctx, 1))
	got["Go, snapshot"] = describe(stranger.SnapshotWithVersion(ctx))
	got["Go, watch"] = describe(nil, watch.Err())

	for _, path := range []string{"auth/authenticate", "kv/put", "watch", "lease/keepalive", "maintenance/snapshot"} {
		for _, token := range []string{"", "forged"} {
			r := post(t, addr, "/v3/"+path, `{"key":"aw==","name":"root","create_request":{"key":"aw=="}}`, token)
			var fields map[string]any
			check(t, json.NewDecoder(r.Body).Decode(&fields))

			if result, ok := fields["result"].(map[string]any); ok {
				delete(result, "header")
			}
			if fields["error"] == fields["message"] { // The proxy repeats the message for older clients.
				delete(fields, "error")
			}
			got["JSON "+path+" "+token] = fmt.Sprintln(r.Status, fields)
		}
	}
	return got
}

func TestPasswordsAreRefusedAsByEtcd(t *testing.T) {
	node := nodeWithPassword(t)
	got := refusals(t, startWithPasswords(t, cluster.Start(t, cluster.Options{}), 3600).Addr, node)
	for name, want := range refusals(t, startEtcdWithUsers(t).addr, node) {
		if got[name] != want || !strings.Contains(want, "etcdserver: ") {
			t.Errorf("%s: the proxy gives %q, and etcd gives %q", name, got[name], want)
		}
	}
}

func TestPasswordsSurviveAnImport(t *testing.T) {
	skipUnlessAsked(t)
	file, store := filepath.Join(t.TempDir(), "etcd.db"), filepath.Join(t.TempDir(), "store")
	startEtcdWithUsers(t).want("--user root:green snapshot save "+file, "Snapshot saved")

	var hosts []string
	for range cluster.Replicas {
		hosts = append(hosts, testport.Addr(testport.ReservePair(t, 100))) // A replica has two ports.
	}
	pbftd := cluster.Program(t, "pbftd")
	cluster.Output(t, exec.Command(pbftd, "import", file, store, "--hosts", strings.Join(hosts, ",")))

	e := etcdctl{t, testport.Addr(testport.Reserve(t))}
	serve := direct(exec.Command(pbftd, "etcd", ".", "--listen-client-urls", e.addr))
	serve.Dir = store
	cluster.Background(t, serve).AwaitLog(t, "Serving etcd's API")

	e.want("--user root:green get colour", "red")
	e.wantError("--user web:blue get colour", "authentication failed")
	e.wantError("get colour", "user name is empty")
}
