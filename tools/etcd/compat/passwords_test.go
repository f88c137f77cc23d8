//go:build linux

package compat

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// tokenSeconds is the lifetime of a token in the tests that wait for one to expire.
const tokenSeconds = 5

// startWithPasswords starts a proxy whose user root has the password "green".
func startWithPasswords(t *testing.T, c *cluster.Cluster, seconds int, flags ...string) *cluster.Proxy {
	file, err := filepath.Abs("../../../internal/etcd/users/testdata/users.htpasswd")
	check(t, err)
	return c.StartProxy(append(flags, "--users-file", file, "--auth-token-ttl", fmt.Sprint(seconds))...)
}

// outlastTokens returns once all unused tokens have expired. It cannot poll, because using a token prolongs it.
func outlastTokens() { time.Sleep((tokenSeconds + 1) * time.Second) }

func restart(p *cluster.Proxy) {
	p.Kill()
	p.Start()
}

func logIn(t *testing.T, addr, password string) (*clientv3.Client, error) {
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{addr}, Username: "root", Password: password, Logger: zap.NewNop(),
	})
	if err == nil {
		t.Cleanup(func() { _ = c.Close() })
	}
	return c, err
}

// post sends a JSON request, and returns the response, which is closed when the test ends.
func post(t *testing.T, addr, path, body, token string) *http.Response {
	q, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+addr+path, strings.NewReader(body))
	check(t, err)
	q.Close = true
	if token != "" {
		q.Header.Set("Authorization", token)
	}

	r, err := http.DefaultClient.Do(q)
	check(t, err)
	t.Cleanup(func() { r.Body.Close() })
	return r
}

// nodeWithPassword installs Node's client, and returns a function that makes commands for password.js.
func nodeWithPassword(t *testing.T) func(addr, password string) *exec.Cmd {
	node, modules := needNode(t)
	return func(addr, password string) *exec.Cmd {
		cmd := direct(exec.Command(node, filepath.Join("testdata", "password.js"), addr, password))
		cmd.Env = append(cmd.Env, modules)
		return cmd
	}
}

func TestPasswordsGiveTokensForSiblingsAndRestartedProxies(t *testing.T) {
	skipUnlessAsked(t)
	c := cluster.Start(t, cluster.Options{})
	first, sibling := startWithPasswords(t, c, 3600), startWithPasswords(t, c, 3600)
	login, err := cluster.Client(t, first.Addr).Authenticate(t.Context(), "root", "green")
	check(t, err)
	restart(first)

	c.StartProxyAs("other").Kill()
	other := startWithPasswords(t, c, 3600)
	for p, want := range map[*cluster.Proxy]int{first: 200, sibling: 200, other: 401} {
		if r := post(t, p.Addr, "/v3/kv/put", `{"key":"aw=="}`, login.Token); r.StatusCode != want {
			t.Errorf("%s answered %s, want %d", p.Addr, r.Status, want)
		}
	}
}

func TestPasswordsWithEtcdctlAndGo(t *testing.T) {
	skipUnlessAsked(t)
	p := startWithPasswords(t, cluster.Start(t, cluster.Options{}), tokenSeconds)
	ctx, cancel := context.WithTimeout(t.Context(), cluster.Patience)
	defer cancel()

	const user = "--user root:green "
	e := etcdctl{t, p.Addr}
	watch := cluster.Background(t, e.command(user+"watch --rev 1 colour"))
	client, err := logIn(t, p.Addr, "green")
	check(t, err)
	events := client.Watch(ctx, "colour", clientv3.WithRev(1))
	session, err := concurrency.NewSession(client, concurrency.WithTTL(600))
	check(t, err)
	lock := concurrency.NewMutex(session, "door")
	check(t, lock.Lock(ctx))

	put := func(colour string) {
		_, err := client.Txn(ctx).If(lock.IsOwner()).Then(clientv3.OpPut("colour", colour)).Commit()
		check(t, err)
		if r := <-events; len(r.Events) != 1 || string(r.Events[0].Kv.Value) != colour {
			t.Fatalf("the watch reported %+v, want %s", r, colour)
		}
		watch.AwaitLog(t, "colour\n"+colour)
		e.want(user+"get colour", colour)
		_, err = client.KeepAliveOnce(ctx, session.Lease())
		check(t, err)
	}

	put("red")
	login, err := client.Authenticate(ctx, "root", "green")
	check(t, err)
	outlastTokens()
	if r := post(t, p.Addr, "/v3/kv/range", `{"key":"aw=="}`, login.Token); r.StatusCode != http.StatusUnauthorized {
		t.Fatalf("an expired token got the answer %s", r.Status)
	}
	put("blue")

	outlastTokens()
	restart(p)
	put("black")

	e.want(user+"auth status", "Authentication Status: true")
	e.want(user+"lock window echo locked", "locked")
	e.want(user+"endpoint health --cluster", "is healthy")
	e.want(user+"snapshot save "+t.TempDir()+"/snapshot", "Snapshot saved")
	e.wantError(user+"user list", "--users-file")
}

func TestPasswordsWithNode(t *testing.T) {
	command := nodeWithPassword(t)
	p := startWithPasswords(t, cluster.Start(t, cluster.Options{}), tokenSeconds)
	cmd := command(p.Addr, "green")
	input, err := cmd.StdinPipe()
	check(t, err)
	node := cluster.Background(t, cmd)
	put := func(colour string) {
		_, err := io.WriteString(input, colour+"\n")
		check(t, err)
		node.AwaitLog(t, "saw "+colour)
	}

	put("red")
	outlastTokens()
	put("blue")

	outlastTokens()
	restart(p)
	node.AwaitLog(t, "invalid auth token\nwatching again")
	put("black")
}

func TestPasswordsWithPatroni(t *testing.T) {
	patroni, bin := needPatroni(t)
	p := startWithPasswords(t, cluster.Start(t, cluster.Options{}), tokenSeconds)
	start := func(password string) *patroniNode {
		return startPatroni(t, patroni, bin, "compat", "first", p.Addr,
			"PATRONI_ETCD3_HOST="+p.Addr, "PATRONI_ETCD3_USERNAME=root", "PATRONI_ETCD3_PASSWORD="+password)
	}

	// Patroni prints these messages only if it recognises etcd's errors.
	for password, want := range map[string]string{
		"wrong": "Etcd3 authentication failed", "": "Username or password not set",
	} {
		refused := start(password)
		refused.AwaitLog(t, want)
		refused.crash()
	}

	node := start("green")
	node.awaitRole("primary")
	awaitMore := func(text string, before int) {
		cluster.Await(t, func() error {
			if strings.Count(node.Log(), text) <= before {
				return errors.New("the node has not printed again: " + text)
			}
			return nil
		})
	}
	const renewal, login = "the leader with the lock", "Trying to authenticate"
	awaitMore(renewal, 0)

	// A running Patroni uses its token too often for it to expire.
	logins := strings.Count(node.Log(), login)
	check(t, node.Signal(syscall.SIGSTOP))
	outlastTokens()
	check(t, node.Signal(syscall.SIGCONT))
	awaitMore(renewal, strings.Count(node.Log(), renewal)+2)

	restart(p)
	awaitMore(login, logins)
	awaitMore(renewal, strings.Count(node.Log(), renewal)+2)
	if strings.Contains(strings.ToLower(node.Log()), "demot") {
		t.Error("the node has lost its lock")
	}
}
