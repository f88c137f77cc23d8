//go:build !quick

package command

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestServeRefusesToStartAnEtcdProxyThatWouldBeUnsafeOrUseless(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv")
		key := r.grantKey(t, "web")
		for flags, want := range map[string]string{
			"--etcd 127.0.0.1:0 --allow-anonymous":    `this cluster runs "kv"`,
			"--etcd 0.0.0.0:0":                        "whoever can reach",
			"--etcd 0.0.0.0:0 --tls-cert a":           "must be given together",
			"--etcd 127.0.0.1:0 --listen 127.0.0.1:0": "cannot be combined",
			"--strict":    "only together with --etcd",
			"--read-only": "only together with --etcd",
		} {
			b := newTestbed("")
			b.listen = func(string, string) (net.Listener, error) {
				t.Errorf("%s: the proxy tried to listen, want a refusal before that", flags)
				return nil, net.ErrClosed
			}
			code := b.main(append([]string{"serve", "--key", key, "-c", r.file}, strings.Fields(flags)...))
			if code != exitUsage || !strings.Contains(b.stderr.String(), want) {
				t.Errorf("%s: exit code %d and %q, want %q", flags, code, &b.stderr, want)
			}
		}
	})
}

func TestTheEtcdProxySeesABumpedRevision(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *running{
		"with keys":    func(t *testing.T) *running { return startSigned(t, "state_machine: etcd") },
		"without keys": func(t *testing.T) *running { return startCluster(t, "state_machine: etcd") },
	} {
		t.Run(name, func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) {
				r, b := start(t), newTestbed("")
				var as []string
				if r.Admin != nil {
					as = []string{"--client", "admin", "--key", filepath.Join(filepath.Dir(r.file), adminKey)}
				}
				ln, signals, ended := testport.Listen(t), make(chan os.Signal, 1), make(chan int)
				b.signals, b.listen = signals, func(string, string) (net.Listener, error) { return ln, nil }
				serve := []string{"serve", "--allow-anonymous", "--etcd", "127.0.0.1:0", "-c", r.file}
				go func() { ended <- b.main(append(serve, as...)) }()
				out := r.want(t, exitOK, append([]string{"bump-revision", "1000"}, as...)...)
				if !strings.Contains(out, "1001") {
					t.Errorf("bump-revision printed %q, want revision 1001", out)
				}
				client := &http.Client{Transport: testport.Transport()}
				got := post(t, client, "http://"+ln.Addr().String()+"/v3/kv/put", `{"key":"aw=="}`)
				if !strings.Contains(got, `"revision":"1002"`) {
					t.Errorf("a put returned %s, want revision 1002", got)
				}
				signals <- syscall.SIGTERM
				if code := <-ended; code != exitOK {
					t.Errorf("the proxy ended with exit code %d: %s", code, &b.stderr)
				}
			})
		})
	}
}
