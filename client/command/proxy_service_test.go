//go:build !quick

package command

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A deployedProxy is "pbft serve" with a key of its own and a port for probes.
type deployedProxy struct {
	t           *testing.T
	api, probes string
	logFile     string
}

// deployProxies runs both proxies until the test ends.
func (r *running) deployProxies(t *testing.T) (json, etcd *deployedProxy) {
	key := filepath.Join(t.TempDir(), "proxy.pem")
	r.want(t, exitOK, "grant", "north-proxy", "--key-file", key, "--rights", "submit")
	deploy := func(flag string) *deployedProxy {
		api, probes, b := testport.Listen(t), testport.Listen(t), newTestbed("")
		p := &deployedProxy{t, api.Addr().String(), probes.Addr().String(), key + flag}
		log, err := os.Create(p.logFile)
		if err != nil {
			t.Fatal(err)
		}
		signals, ended := make(chan os.Signal, 1), make(chan int)
		b.program.stderr, b.signals = log, signals
		b.listen = func(_, addr string) (net.Listener, error) {
			return map[string]net.Listener{p.api: api, p.probes: probes}[addr], nil
		}
		go func() {
			ended <- b.main([]string{
				"serve", "--allow-anonymous", "-c", r.file, "--key", key, flag, p.api, "--listen-metrics-urls", p.probes,
			})
		}()
		t.Cleanup(func() {
			signals <- syscall.SIGTERM
			<-ended
			_ = log.Close()
		})
		p.await("/readyz", "200 ok")
		return p
	}
	return deploy("--listen"), deploy("--listen-client-urls")
}

// await waits until a probe's status code and body contain all the texts.
func (p *deployedProxy) await(path string, texts ...string) {
	p.t.Helper()
	client := &http.Client{Transport: testport.Transport()}
	for _, text := range texts {
		testport.Until(p.t, fmt.Sprintf("%s says %q", path, text), func() bool {
			answer, err := client.Get("http://" + p.probes + path)
			if err != nil {
				p.t.Fatal(err)
			}
			defer answer.Body.Close()
			body, _ := io.ReadAll(answer.Body)
			return strings.Contains(fmt.Sprintf("%d %s", answer.StatusCode, body), text)
		})
	}
}

func (p *deployedProxy) log() string {
	text, err := os.ReadFile(p.logFile)
	if err != nil {
		p.t.Fatal(err)
	}
	return string(text)
}

func TestBothProxiesSayThatTheirFileBelongsToAnotherCluster(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		const reason = "another cluster"
		r, client := startSigned(t, "state_machine: etcd"), &http.Client{Transport: testport.Transport()}
		client.Timeout = testport.Patience
		json, etcd := r.deployProxies(t)
		watch, err := client.Post("http://"+etcd.api+"/v3/watch", "", strings.NewReader(`{"create_request":{"key":"aw=="}}`))
		if err != nil {
			t.Fatal(err)
		}
		defer watch.Body.Close()
		other := *r.Config
		other.ClusterID, other.DataDir = crypto.ClusterID{9}, t.TempDir()
		r.Stop()
		r.Config = &other
		r.RestartAll()
		time.Sleep(15 * time.Second)
		for _, p := range []*deployedProxy{json, etcd} {
			p.await("/readyz", "503 ", reason, "pbft.yaml")
			p.await("/metrics", "pbft_proxy_ready 0")
			p.await("/livez", "200 ok")
		}
		events, _ := io.ReadAll(watch.Body)
		for what, got := range map[string]string{
			"a request": post(t, client, "http://"+json.api+"/request", `{"id":[7,0],"data":"x"}`),
			"a put":     post(t, client, "http://"+etcd.api+"/v3/kv/put", `{"key":"aw=="}`),
			"a watch":   string(events), "one log": json.log(), "the other log": etcd.log(),
		} {
			if !strings.Contains(got, reason) {
				t.Errorf("%s does not give the reason: %s", what, got)
			}
		}
	})
}

func TestBothProxiesAreQuietDuringPlannedChanges(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: etcd", "durability: disk")
		json, etcd := r.deployProxies(t)
		r.want(t, exitOK, "handover")
		r.want(t, exitOK, "member", "set", "max_state_bytes=2GiB")
		for i := range r.Config.Nodes {
			r.StopReplica(i)
			time.Sleep(3 * time.Second)
			r.Restart(i)
			r.WaitReady(i)
			time.Sleep(3 * time.Second)
		}
		for _, p := range []*deployedProxy{json, etcd} {
			p.await("/readyz", "200 ok")
			if strings.Contains(strings.ToLower(p.log()), "warn") {
				t.Errorf("a proxy has warned:\n%s", p.log())
			}
		}
	})
}

func TestBothProxiesReportARefusedConnectionAndARevokedKey(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: etcd")
		json, etcd := r.deployProxies(t)
		r.want(t, exitOK, "revoke", "north-proxy")
		time.Sleep(10 * time.Second)
		for _, p := range []*deployedProxy{json, etcd} {
			if _, err := (&http.Client{Transport: testport.Transport()}).Get("https://" + p.api); err == nil {
				t.Error("a plaintext port has answered in TLS")
			}
			p.await("/metrics", `pbft_proxy_connections_refused_total{reason="protocol"} 1`, "pbft_proxy_ready 0")
			p.await("/readyz", "503 ", "refuses this proxy's key")
			if !strings.Contains(p.log(), "TLS on a plaintext port") {
				t.Errorf("the log does not mention the connection:\n%s", p.log())
			}
		}
	})
}

func TestGrantCreatesAKeyFileOnceAndNotInADryRun(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r, file := startSigned(t), filepath.Join(t.TempDir(), "proxy.pem")
		r.want(t, exitOK, "grant", "north", "--key-file", file, "--dry-run")
		for _, want := range []bool{true, false} {
			if out := r.want(t, exitOK, "grant", "north", "--key-file", file); strings.Contains(out, "created") != want {
				t.Errorf("grant printed %q; only the first real run should create the key", out)
			}
		}
		r.want(t, exitOK, "--key", file, "submit", "hello")
	})
}
