//go:build !quick

package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestOneCommandGivesALastingClusterWithEtcdsAPI(t *testing.T) {
	longtest.Slow(t)
	l, addr := &lab{T: t, programs: build(t), dir: t.TempDir()}, testport.Addr(testport.Reserve(t))
	var hosts []string
	for range 4 {
		hosts = append(hosts, testport.Addr(testport.ReservePair(t, 100)))
	}
	line := fmt.Sprintf("pbftd etcd --listen-client-urls http://%s --hosts %s ", addr, strings.Join(hosts, ","))
	path := func(name string) string { return filepath.Join(l.dir, name) }
	revision := 1
	putAndStop := func(dir string, signal syscall.Signal) {
		t.Helper()
		must(0, os.WriteFile(path("log"), nil, 0o600))
		cmd := l.command(line + dir + " >log 2>&1")
		must(0, cmd.Start())
		defer func() { _ = cmd.Process.Kill() }()
		log := func() string { return string(must(os.ReadFile(path("log")))) }
		defer func() { t.Log(log()) }()
		testport.Until(t, "the proxy serves", func() bool { return strings.Contains(log(), "Serving etcd's API") })
		answer := must(http.Post("http://"+addr+"/v3/kv/put", "", strings.NewReader(`{"key":"aw=="}`)))
		defer answer.Body.Close()
		revision++
		if got := string(must(io.ReadAll(answer.Body))); !strings.Contains(got, fmt.Sprintf(`"revision":"%d"`, revision)) {
			t.Errorf("a put returned %s, want revision %d", got, revision)
		}
		must(0, cmd.Process.Signal(signal))
		if err := cmd.Wait(); err != nil && signal != syscall.SIGKILL {
			t.Errorf("the command ended with %v", err)
		}
	}
	refuses := func(dir, want string) {
		t.Helper()
		if out, err := l.command(line + dir).CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: got %q and %v, want an error with %q", dir, out, err, want)
		}
	}

	putAndStop("store", syscall.SIGTERM)
	if c := must(config.Load(path("store/pbft.yaml"))); !c.Signed() || c.RulesVersion != rules.Latest {
		t.Errorf("the cluster has client_auth %v and rules_version %d", c.ClientAuth, c.RulesVersion)
	}
	must(0, os.Rename(path("store/local-proxy.pem"), path("store/local-proxy.pem.new"))) // The grant was interrupted.
	putAndStop("store", syscall.SIGKILL)
	must(0, os.CopyFS(path("copy/data/0"), os.DirFS(path("store/data/0"))))
	refuses("copy", "no pbft.yaml")
	must(0, os.Link(path("store/pbft.yaml"), path("copy/pbft.yaml")))
	refuses("copy", "exists too")
	must(0, os.MkdirAll(path("default.etcd/member/snap"), 0o700))
	refuses("default.etcd", "import a snapshot")
	must(0, os.Remove(path("store/admin.pem")))
	must(0, os.Rename(path("store"), path("moved")))
	putAndStop("moved", syscall.SIGINT)
}
