//go:build !quick

package pbft

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"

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
			signals := make(chan os.Signal, 1)
			b := newTestbed("")
			b.program.stdout = output
			b.program.stderr = output
			b.signals = signals
			b.listen = func(string, string) (net.Listener, error) { return api, nil }

			// An ignored variable makes the proxy log before it serves.
			t.Setenv("ETCD_QUOTA_BACKEND_BYTES", "1")
			ended := make(chan int, 1)
			go func() { ended <- b.main([]string{"serve", "-c", r.file, "--key", key, flag, api.Addr().String()}) }()

			client := &http.Client{Transport: testport.Transport(), Timeout: testport.Patience}
			testport.Until(t, "the proxy is ready", func() bool {
				answer, err := client.Get("http://" + api.Addr().String() + "/readyz")
				if err != nil {
					t.Fatal(err)
				}
				defer answer.Body.Close()
				return answer.StatusCode == http.StatusOK
			})

			signals <- syscall.SIGTERM
			testport.Until(t, "the proxy has stopped", func() bool { return len(ended) > 0 })
		}
	})
}
