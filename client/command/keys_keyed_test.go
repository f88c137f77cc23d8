//go:build !quick

package command

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// startSigned starts a cluster whose clients have keys. The administrator's key file is next to the configuration file.
func startSigned(t *testing.T, settings ...string) *running {
	t.Helper()
	return withFiles(t, replicatest.StartSigned(t, 4, strings.Join(settings, "\n")))
}

// withFiles writes the configuration and the administrator's key of a cluster with keys.
func withFiles(t *testing.T, c *replicatest.Cluster) *running {
	t.Helper()
	dir := t.TempDir()
	r := &running{Cluster: c, file: filepath.Join(dir, "pbft.yaml")}
	text, err := r.Config.YAML()
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(r.Admin)
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{ //maporder: two files
		r.file: text, filepath.Join(dir, adminKey): pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
	} {
		if err := os.WriteFile(name, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

// post sends a JSON body, and returns the status code and the body of the response.
func post(t *testing.T, c *http.Client, url, body string) string {
	t.Helper()
	answer, err := c.Post(url, "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(answer.StatusCode, " ", string(text))
}

// TestAClientWithAKeyFromGrantToRevocation follows the commands in docs/keys.md. It runs in real time, because the
// certs command opens real sockets.
func TestAClientWithAKeyFromGrantToRevocation(t *testing.T) {
	t.Parallel()
	r := startSigned(t)
	alice := filepath.Join(t.TempDir(), "alice.pem")
	made := newTestbed("")
	made.want(t, exitOK, "key", alice)
	key := strings.TrimSpace(made.stdout.String())

	if out := r.want(t, exitRefused, "--key", alice, "submit", "early"); !strings.Contains(out, "pbft grant alice "+key) {
		t.Errorf("before the grant, submit printed %s, want the grant command as advice", out)
	}
	if out := r.want(t, exitOK, "grant", "alice", key); out != "alice: granted\n" {
		t.Errorf("grant printed %s, want a confirmation", out)
	}
	if out := r.want(t, exitOK, "grants"); !strings.Contains(out, "alice  submit  16          "+key) {
		t.Errorf("grants does not list alice with the default rights:\n%s", out)
	}
	if out := r.want(t, exitOK, "--key", alice, "submit", "hello"); out == "" {
		t.Error("submit printed no result")
	}

	t.Run("curl with a signed line", func(t *testing.T) {
		certs := filepath.Join(t.TempDir(), "cluster.crt")
		r.want(t, exitOK, "certs", certs)
		text, err := os.ReadFile(certs)
		if err != nil {
			t.Fatal(err)
		}
		pool := x509.NewCertPool()
		if !pool.AppendCertsFromPEM(text) || bytes.Count(text, []byte("BEGIN CERTIFICATE")) != 2*4 {
			t.Fatalf("want two valid certificates for each replica, got:\n%s", text)
		}
		transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}}
		defer transport.CloseIdleConnections()
		line := r.want(t, exitOK, "--key", alice, "sign", "by curl")
		first := ""
		for i := range 4 { // The request is executed only once, whichever replica receives it.
			got := post(t, &http.Client{Transport: transport}, "https://"+r.Addr(i)+"/v1/submit", line)
			n := got[:max(0, strings.Index(got, `"view"`))]
			if first == "" {
				first = n
			}
			if !strings.HasPrefix(got, "200 ") || n != first {
				t.Errorf("replica %d answered %s, want 200 and the same result as replica 0: %s", i, got, first)
			}
		}
		forged := strings.Replace(line, `"op":"`, `"op":"AAAA`, 1)
		if got := post(t, &http.Client{Transport: transport}, "https://"+r.Addr(0)+"/v1/submit",
			forged); !strings.HasPrefix(got, "401 ") {
			t.Errorf("a forged operation returned %s, want 401", got)
		}
	})

	t.Run("programs without a key", func(t *testing.T) {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		b := newTestbed("")
		signals := make(chan os.Signal, 1)
		b.signals, b.listen = signals, func(string, string) (net.Listener, error) { return ln, nil }
		code := make(chan int, 1)
		go func() { code <- b.main([]string{"serve", "--allow-anonymous", "--key", alice, "-c", r.file}) }()
		url := "http://" + ln.Addr().String()
		if got := post(t, http.DefaultClient, url+"/request", `{"id":[7,0],"data":"old"}`); !strings.HasPrefix(got, "200 ") {
			t.Errorf("POST /request returned %s, want 200", got)
		}
		if got := post(t, http.DefaultClient, url+"/v1/submit",
			`{"client":"7","number":1,"op":"bmV3"}`); !strings.HasPrefix(got, "200 ") ||
			!strings.Contains(got, "REPLY_STATUS_OK") {
			t.Errorf("POST /v1/submit returned %s, want 200 and REPLY_STATUS_OK", got)
		}
		http.DefaultClient.CloseIdleConnections()
		signals <- syscall.SIGTERM
		if got := <-code; got != exitOK && got != 143 {
			t.Errorf("the proxy exited with code %d, want 0 or 143: %s", got, &b.stderr)
		}
		if out := r.want(t, exitOK, "dump"); !strings.Contains(out, `"alice/7", 0], "old"`) ||
			!strings.Contains(out, `"alice/7", 1], "new"`) {
			t.Errorf("the dump lacks a request of client alice/7: %s", out)
		}
	})

	if out := r.want(t, exitOK, "revoke", "alice"); out != "alice: revoked\n" {
		t.Errorf("revoke printed %s, want a confirmation", out)
	}
	r.want(t, exitRefused, "--key", alice, "submit", "late")
}
