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

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// serveProxy runs an open "pbft serve" with a key file until the test ends, and returns its address.
func (r *running) serveProxy(t *testing.T, key string, flags ...string) string {
	t.Helper()
	flags = append([]string{"--allow-anonymous"}, flags...)
	ln, signals, ended := testport.Listen(t), make(chan os.Signal, 1), make(chan int)
	b := newTestbed("")
	b.signals, b.listen = signals, func(string, string) (net.Listener, error) { return ln, nil }
	go func() { ended <- b.main(append([]string{"serve", "--key", key, "-c", r.file}, flags...)) }()
	t.Cleanup(func() {
		signals <- syscall.SIGTERM
		<-ended
	})
	return ln.Addr().String()
}

// startProxy runs "pbft serve" with a key that may submit under two client ids. It returns a function that sends a
// request to the proxy: a POST if there is a body, and otherwise a GET.
func (r *running) startProxy(t *testing.T) func(path, body string) string {
	t.Helper()
	web := filepath.Join(t.TempDir(), "web.pem")
	line, _, _ := strings.Cut(r.want(t, exitOK, "key", web), "\n")
	r.want(t, exitOK, "grant", "web", line, "--ids", "2", "--rights", "submit")
	client, url := &http.Client{Transport: testport.Transport()}, "http://"+r.serveProxy(t, web)
	return func(path, body string) string {
		if body != "" {
			return post(t, client, url+path, body)
		}
		answer, err := client.Get(url + path)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		text, _ := io.ReadAll(answer.Body)
		return fmt.Sprint(answer.StatusCode, " ", string(text))
	}
}

func TestTheProxyReportsTheRealCause(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		ask := r.startProxy(t)
		want := func(path, body, code, text string) {
			t.Helper()
			if got := ask(path, body); !strings.HasPrefix(got, code) || !strings.Contains(got, text) {
				t.Errorf("%s %s: got %s, want %s with %q", path, body, got, code, text)
			}
		}
		want("/request", `{"id":[1,0],"data":"a"}`, "200", "OK")
		want("/v1/clients/1/outcomes/0", "", "200", "REPLY_STATUS_OK")
		ask("/request", `{"id":[2,0],"data":"a"}`) // The name itself may count as an id.
		want("/request", `{"id":[3,0],"data":"a"}`, "401", "--ids")
		want("/v1/submit", `{"client":"`+strings.Repeat("x", 62)+`"}`, "400", "in the cluster")
		want("/v1/log", "", "403", "this needs read")
		want("/v1/follow/events", "", "403", "this needs read")
		want("/v1/follow/log?from=x", "", "400", "such as 12.3")
		for _, path := range []string{"/v1/grants", "/v1/status", "/v1/dump", "/v1/configuration"} {
			want(path, "", "501", "this is a proxy")
		}
		r.want(t, exitOK, "revoke", "web")
		time.Sleep(10 * time.Second)
		want("/request", `{"id":[1,1],"data":"a"}`, "401", "pbft grant")
		want("/v1/clients/1", "", "401", "pbft grant")
		want("/v1/clients/1/outcomes/0", "", "401", "pbft grant")
		want("/v1/follow/events", "", "401", "pbft grant")
	})
}

func TestTheProxyKeepsNoIdleSessions(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		ask := r.startProxy(t)
		for i := range 20 {
			if got := ask(fmt.Sprintf("/v1/clients/%d/outcomes/0", i), ""); !strings.HasPrefix(got, "200") {
				t.Fatal(got)
			}
		}
		for _, c := range r.Status(0).GetCounters() {
			// The last session is closed along with the next message.
			if c.GetName() == "gateway_sessions" && c.GetValue() > 3 {
				t.Errorf("%d sessions are open at the replica, want at most 3", c.GetValue())
			}
		}
	})
}

func TestTheProxyReportsTheViewAndIsNotReadyOnceRevoked(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		ask := r.startProxy(t)
		r.want(t, exitOK, "handover")
		if got := ask("/request", `{"id":[1,0],"data":"a"}`); !strings.Contains(got, `"view":1`) {
			t.Errorf("the reply is %s, want view 1", got)
		}
		if got := ask("/readyz", ""); !strings.HasPrefix(got, "200") {
			t.Errorf("before the revocation, /readyz returned %s, want 200", got)
		}
		r.want(t, exitOK, "revoke", "web")
		time.Sleep(10 * time.Second)
		if got := ask("/readyz", ""); !strings.HasPrefix(got, "503") || !strings.Contains(got, "was revoked") {
			t.Errorf("after the revocation, /readyz returned %s, want 503 and the reason", got)
		}
	})
}

func TestTheProxyAcceptsTheNameThatItAnnounces(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		addr := r.serveProxy(t, filepath.Join(filepath.Dir(r.file), "admin.pem"))
		for body, want := range map[string]string{
			`{"client":"admin"}`: "200",
			`{"client":"admin","number":1,"kind":"REQUEST_KIND_CONFIG"}`: "501", // Callers must not administer the cluster.
		} {
			got := post(t, &http.Client{Transport: testport.Transport()}, "http://"+addr+"/v1/submit", body)
			if !strings.HasPrefix(got, want) {
				t.Errorf("%s: got %s, want %s", body, got, want)
			}
		}
		r.wants(t, exitOK, "admin/admin", "ids", "admin")
	})
}

func TestACommandThatIsPointedAtAProxySaysSoAtOnce(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv")
		addr := r.serveProxy(t, r.grantKey(t, "web"))
		for _, args := range [][]string{
			{"submit", "a"}, {"submit", "--read", "get a"}, {"submit", "--idempotency-key=k", "a"}, {"put", "a", "b"},
			{"get", "a"}, {"outcome", "7", "1"},
		} {
			b, began := newTestbed(""), time.Now()
			code := b.main(append([]string{"--replicas", addr}, args...))
			said := b.stderr.String()
			if code == exitOK || !strings.Contains(said, "this is a proxy") || time.Since(began) > time.Second {
				t.Errorf("%v ended after %v with the code %d: %s", args, time.Since(began), code, said)
			}
		}
	})
}
