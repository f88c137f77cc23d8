//go:build linux

package compat

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

const root = "../../.."

// follow runs the pbft commands in the first block of code below a heading of the manual.
func follow(t *testing.T, c *cluster.Cluster, page, heading string) {
	text, err := os.ReadFile(filepath.Join(root, "docs", page))
	check(t, err)
	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	_, block, found := strings.Cut(section, "```sh\n")
	if !found {
		t.Fatalf("%s has no commands below %q", page, heading)
	}
	block, _, _ = strings.Cut(block, "```")
	for line := range strings.Lines(block) {
		c.Administer(strings.Fields(strings.TrimPrefix(line, "pbft "))...)
	}
}

func TestKubeAPIServerCompactsInsideASpace(t *testing.T) {
	program := need(t, "KUBE_APISERVER", "kube-apiserver", "conda-forge's kubernetes-server")
	c := cluster.Start(t, cluster.Options{})
	follow(t, c, "etcd.md", "Kubernetes as a tenant")
	addr := c.StartProxy("--key", "k8s.pem").Addr
	k, client := newKube(t, program, addr), cluster.Client(t, addr)
	k.start("2s")
	k.want(http.StatusCreated, "POST", "/api/v1/namespaces", named("compat"))
	now, err := client.Get(t.Context(), "k")
	check(t, err)
	cluster.Await(t, func() error {
		if strings.Contains(k.Log(), "permission denied") {
			t.Fatal("a call of kube-apiserver was refused")
		}
		_, err := client.Get(t.Context(), "k", clientv3.WithRev(now.Header.Revision))
		if !errors.Is(err, rpctypes.ErrCompacted) {
			return errors.Join(fmt.Errorf("revision %d is not compacted", now.Header.Revision), err)
		}
		return nil
	})
}

func TestKubeAPIServerAcceptsTheManifests(t *testing.T) {
	program := need(t, "KUBE_APISERVER", "kube-apiserver", "conda-forge's kubernetes-server")
	kubectl := need(t, "KUBECTL", "kubectl", "conda-forge's kubernetes-client")
	k := newKube(t, program, cluster.Start(t, cluster.Options{}).StartProxy().Addr)
	k.start("0")
	k.want(http.StatusCreated, "POST", "/api/v1/namespaces",
		`{"metadata":{"name":"pbft","labels":{"pod-security.kubernetes.io/warn":"restricted"}}}`)
	k.want(http.StatusCreated, "POST", "/api/v1/namespaces/pbft/serviceaccounts", named("default"))
	t.Log(cluster.Output(t, direct(exec.Command(kubectl, "--kubeconfig", os.DevNull, "--cache-dir", t.TempDir(),
		"--server", "https://"+testport.Addr(k.port), "--token", k.token,
		"--certificate-authority", filepath.Join(k.dir, "certs", "apiserver.crt"), "--warnings-as-errors", "-n", "pbft",
		"apply", "--dry-run=server", "--validate=strict", "--recursive", "-f", filepath.Join(root, "deploy/kubernetes")))))
}

func TestABumpedRevisionMakesWatchersReadAgain(t *testing.T) {
	skipUnlessAsked(t)
	c := cluster.Start(t, cluster.Options{})
	follow(t, c, "etcd.md", "Restore a backup")
	r := <-cluster.Client(t, c.StartProxy().Addr).Watch(t.Context(), "k", clientv3.WithRev(5000))
	if !errors.Is(r.Err(), rpctypes.ErrCompacted) {
		t.Errorf("a watch from a revision that the restore has dropped reported %+v", r)
	}
}
