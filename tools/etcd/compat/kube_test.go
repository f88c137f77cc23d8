//go:build linux

package compat

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// An object holds the fields of Kubernetes' objects, lists and errors that the test looks at.
type object struct {
	Metadata struct {
		Name, ResourceVersion, Continue string
		RemainingItemCount              int
	}
	Items []object
	Data  map[string][]byte
	Code  int
}

// A kube is a kube-apiserver, and a client of it.
type kube struct {
	*cluster.Process
	t                             *testing.T
	program, dir, endpoint, token string
	port                          int
	client                        *http.Client
}

func newKube(t *testing.T, program, endpoint string) *kube {
	k := &kube{t: t, program: program, dir: t.TempDir(), endpoint: endpoint, token: rand.Text(), port: testport.Reserve(t)}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	der, err := x509.MarshalECPrivateKey(key)
	check(t, err)
	text := pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})
	check(t, os.WriteFile(filepath.Join(k.dir, "accounts.key"), text, 0o600))
	check(t, os.WriteFile(filepath.Join(k.dir, "tokens"), []byte(k.token+",admin,1,system:masters\n"), 0o600))
	return k
}

// start starts the server. Config maps go through its watch cache. Secrets do not, so their lists and watches reach
// the store.
func (k *kube) start(compactionInterval string) {
	cmd := exec.Command(k.program, "--etcd-servers=http://"+k.endpoint, "--etcd-compaction-interval="+compactionInterval,
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--secure-port="+strconv.Itoa(k.port),
		"--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24", "--cert-dir=certs",
		"--token-auth-file=tokens", "--authorization-mode=RBAC", "--service-account-issuer=https://127.0.0.1",
		"--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key",
		"--watch-cache-sizes=secrets#0", "--event-ttl=4s")
	cmd.Dir = k.dir
	k.Process = cluster.Background(k.t, cmd)
	k.AwaitLog(k.t, "Serving securely")
	certificate, err := os.ReadFile(filepath.Join(k.dir, "certs", "apiserver.crt"))
	check(k.t, err)
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(certificate)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: trusted}}
	k.client = &http.Client{Transport: transport, Timeout: cluster.Patience}
	k.awaitStatus("/readyz", http.StatusOK)
}

func (k *kube) send(method, path, body string) *http.Response {
	k.t.Helper()
	target := "https://" + testport.Addr(k.port) + path
	q, err := http.NewRequestWithContext(k.t.Context(), method, target, strings.NewReader(body))
	check(k.t, err)
	q.Header.Set("Authorization", "Bearer "+k.token)
	q.Header.Set("Content-Type", "application/json")
	r, err := k.client.Do(q)
	check(k.t, err)
	k.t.Cleanup(func() { r.Body.Close() })
	return r
}

func (k *kube) text(method, path, body string) (status int, text []byte) {
	k.t.Helper()
	r := k.send(method, path, body)
	text, err := io.ReadAll(r.Body)
	check(k.t, err)
	return r.StatusCode, text
}

// want makes a call that must have the given status.
func (k *kube) want(status int, method, path, body string) (o object) {
	k.t.Helper()
	got, text := k.text(method, path, body)
	if got != status {
		k.t.Fatalf("%s %s: status %d, want %d: %.300s", method, path, got, status, text)
	}
	check(k.t, json.Unmarshal(text, &o))
	return o
}

func (k *kube) awaitStatus(path string, status int) {
	k.t.Helper()
	cluster.Await(k.t, func() error {
		if got, text := k.text("GET", path, ""); got != status {
			return fmt.Errorf("%s: status %d, want %d: %.2000s", path, got, status, text)
		}
		return nil
	})
}

func (k *kube) wantCount(path string, count int) object {
	k.t.Helper()
	list := k.want(http.StatusOK, "GET", path, "")
	if len(list.Items) != count {
		k.t.Fatalf("%s lists %d objects, want %d", path, len(list.Items), count)
	}
	return list
}

// watch starts a watch, and returns a function that waits for its next event.
func (k *kube) watch(path, version string) func() (kind string, o object) {
	events := json.NewDecoder(k.send("GET", path+"?watch=1&resourceVersion="+version, "").Body)
	return func() (string, object) {
		var e struct {
			Type   string
			Object object
		}
		check(k.t, events.Decode(&e))
		return e.Type, e.Object
	}
}

func named(name string) string { return fmt.Sprintf(`{"metadata":{"name":%q}}`, name) }

const (
	configMaps = "/api/v1/namespaces/compat/configmaps"
	secrets    = "/api/v1/namespaces/compat/secrets"
	events     = "/api/v1/namespaces/compat/events"
)

// changeAndWatch creates 25 objects, changes two of them, and checks the events of a watch. It returns the first page
// of the list of objects, as it was before the changes.
func (k *kube) changeAndWatch(path string, disturb func()) object {
	for i := range 25 {
		k.want(http.StatusCreated, "POST", path, named(fmt.Sprintf("o%02d", i)))
	}
	k.want(http.StatusConflict, "POST", path, named("o01"))
	page := k.wantCount(path+"?limit=10", 10)
	if page.Metadata.RemainingItemCount != 15 {
		k.t.Fatalf("%d objects remain after the first page, want 15", page.Metadata.RemainingItemCount)
	}
	const labelled = `{"metadata":{"name":"o02","resourceVersion":%q,"labels":{"a":%q}}}`
	version := page.Items[2].Metadata.ResourceVersion
	k.want(http.StatusOK, "PUT", path+"/o02", fmt.Sprintf(labelled, version, "b"))
	k.want(http.StatusConflict, "PUT", path+"/o02", fmt.Sprintf(labelled, version, "c"))
	next := k.watch(path, page.Metadata.ResourceVersion)
	disturb()
	k.want(http.StatusOK, "DELETE", path+"/o20", "")
	k.want(http.StatusNotFound, "GET", path+"/o20", "")
	k.wantCount(path+"?limit=100&continue="+url.QueryEscape(page.Metadata.Continue), 15) // The old version has o20.
	k.want(http.StatusCreated, "POST", path, named("o20"))
	for _, want := range []string{"MODIFIED o02", "DELETED o20", "ADDED o20"} {
		if kind, o := next(); kind+" "+o.Metadata.Name != want {
			k.t.Fatalf("the watch of %s reported %s %s, want %s", path, kind, o.Metadata.Name, want)
		}
	}
	return page
}

// listsFromCache returns the number of consistent lists of config maps that the watch cache has served.
func (k *kube) listsFromCache() (count int) {
	_, metrics := k.text("GET", "/metrics", "")
	for line := range strings.Lines(string(metrics)) {
		if strings.HasPrefix(line, `apiserver_watch_cache_consistent_read_total{fallback="false"`) &&
			strings.Contains(line, `resource="configmaps"`) && strings.Contains(line, `success="true"`) {
			count, _ = strconv.Atoi(strings.Fields(line)[1]) // A count of 0 fails the test.
		}
	}
	return count
}

func TestKubeAPIServer(t *testing.T) {
	program := need(t, "KUBE_APISERVER", "kube-apiserver", "conda-forge's kubernetes-server")
	underEachFault(t, func(t *testing.T, to target) {
		k := newKube(t, program, to.addr)
		k.start("0")
		k.want(http.StatusCreated, "POST", "/api/v1/namespaces", named("compat"))
		old := k.changeAndWatch(secrets, to.disturb)
		k.changeAndWatch(configMaps, func() {})

		// After a write to another resource, only a progress notification can show that the cache is up to date.
		before := k.listsFromCache()
		for i := range 5 {
			k.want(http.StatusCreated, "POST", configMaps, named(fmt.Sprint("p", i)))
			k.want(http.StatusCreated, "POST", secrets, named(fmt.Sprint("p", i)))
			k.wantCount(configMaps, 26+i)
		}
		if k.listsFromCache() == before {
			t.Error("no list came from the cache")
		}

		largest := bytes.Repeat([]byte("12345678"), 1<<17)
		body, err := json.Marshal(map[string]any{
			"metadata": map[string]string{"name": "large"}, "data": map[string][]byte{"k": largest},
		})
		check(t, err)
		k.want(http.StatusCreated, "POST", secrets, string(body))
		if !bytes.Equal(k.want(http.StatusOK, "GET", secrets+"/large", "").Data["k"], largest) {
			t.Error("the largest secret has changed")
		}
		k.want(http.StatusCreated, "POST", events, `{"metadata":{"name":"e"},"involvedObject":{"namespace":"compat"}}`)
		k.awaitStatus(events+"/e", http.StatusNotFound) // The event expires with its lease.

		k.Kill()
		k.start("2s")
		k.wantCount(configMaps, 30)
		k.awaitStatus(secrets+"?limit=100&continue="+url.QueryEscape(old.Metadata.Continue), http.StatusGone)
		if _, o := k.watch(secrets, old.Metadata.ResourceVersion)(); o.Code != http.StatusGone {
			t.Errorf("a watch from a compacted version reported %+v", o)
		}
		k.wantCount(secrets, 31)
		k.want(http.StatusOK, "DELETE", secrets, "")
		k.wantCount(secrets, 0)
	})
}
