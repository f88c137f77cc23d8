//go:build !quick

package command

import (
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

// A stalled output takes nothing until it is closed.
type stalled chan struct{}

func (s stalled) Write(b []byte) (int, error) {
	<-s
	return len(b), nil
}

func TestBothProxiesServeAndStopAlthoughNothingReadsTheirOutput(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: etcd")
		key := filepath.Join(t.TempDir(), "proxy.pem")
		r.want(t, exitOK, "grant", "web", "--key-file", key)

		for _, flag := range []string{"--listen", "--etcd"} {
			output := make(stalled)
			defer close(output)
			api := testport.Listen(t)

			// An ignored variable makes the proxy log before it serves.
			t.Setenv("ETCD_QUOTA_BACKEND_BYTES", "1")
			stop := startUntilStopped(t, api, output,
				"serve", "--allow-anonymous", "-c", r.file, "--key", key, flag, api.Addr().String())

			client := &http.Client{Transport: testport.Transport(), Timeout: testport.Patience}
			testport.Until(t, "the proxy is ready", func() bool {
				answer, err := client.Get("http://" + api.Addr().String() + "/readyz")
				if err != nil {
					t.Fatal(err)
				}
				defer answer.Body.Close()
				return answer.StatusCode == http.StatusOK
			})
			stop()
		}
	})
}

// startUntilStopped runs a command with the given listener and output. stop sends it SIGTERM, and waits for its end.
func startUntilStopped(t *testing.T, ln net.Listener, output io.Writer, args ...string) (stop func()) {
	signals := make(chan os.Signal, 1)
	b := newTestbed("")
	b.program.stdout = output
	b.program.stderr = output
	b.signals = signals
	b.listen = func(string, string) (net.Listener, error) { return ln, nil }

	ended := make(chan int, 1)
	go func() { ended <- b.main(args) }()
	time.Sleep(10 * time.Second)
	if len(ended) > 0 {
		t.Fatalf("%q has ended with %d", args, <-ended)
	}

	return func() {
		signals <- syscall.SIGTERM
		testport.Until(t, "the command has stopped", func() bool { return len(ended) > 0 })
	}
}

func TestThePageStopsAlthoughNothingReadsItsOutput(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "")
		key := filepath.Join(t.TempDir(), "viewer.pem")
		r.want(t, exitOK, "grant", "viewer", "--key-file", key)

		output := make(stalled)
		defer close(output)
		stop := startUntilStopped(t, testport.Listen(t), output, "ui", "-c", r.file, "--key", key, "--listen", "0.0.0.0:0")
		stop()
	})
}

func TestAProxyReportsThatItsFileWasDeleted(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "")
		key := filepath.Join(t.TempDir(), "proxy.pem")
		r.want(t, exitOK, "grant", "web", "--key-file", key)

		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = log.Close() })
		logged := func(phrase string) bool {
			text, _ := os.ReadFile(log.Name())
			return strings.Contains(string(text), phrase)
		}

		stop := startUntilStopped(t, testport.Listen(t), log, "serve", "--allow-anonymous", "-c", r.file, "--key", key)
		defer stop()
		if logged("out of date") {
			t.Error("the proxy has called a current file out of date")
		}

		if err := os.Remove(r.file); err != nil {
			t.Fatal(err)
		}
		testport.Until(t, "the proxy has missed its file", func() bool { return logged(r.file + " is gone") })
	})
}
