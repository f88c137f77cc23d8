//go:build linux

package balancers

import (
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
)

func TestAProxysCrashDoesNotInviteTheRepeatOfAWriteWithoutAKey(t *testing.T) {
	behindEach(t, "log", func(l *lab) {
		calls := []struct{ path, body, header, want string }{
			{"/request", `{"data":"a"}`, "Accept: */*", "424"},
			{"/v1/submit", `{"op":"Yg=="}`, "Accept: */*", "424"},
			{"/request", `{"data":"c"}`, "Idempotency-Key: c", "502"},
		}

		// Both proxies need a client id before the quorum is lost, or they would send nothing.
		for range 8 {
			l.must(l.call(jsonPort, "/request", []byte(`{"data":"first"}`), new(string)))
		}
		for _, replica := range l.Procs[2:] {
			l.must(replica.Signal(syscall.SIGSTOP))
		}

		var callers sync.WaitGroup
		defer callers.Wait()
		for _, c := range calls {
			callers.Go(func() {
				url := "http://" + l.asUser(jsonPort) + c.path
				got := l.curlOutput("-H", c.header, "-H", "Grpc-Timeout: 60S", "-d", c.body, "-w", " %{http_code}", url)
				if !strings.HasSuffix(got, " "+c.want) || strings.Contains(got, "OUTCOME_UNKNOWN") {
					l.t.Errorf("%s with %q got %q, want the balancer's %s", c.path, c.header, got, c.want)
				}
			})
		}

		l.must(l.Await(l.ctx, func() error {
			pending, err := l.Metric(l.ctx, 0, "pbft_pending_requests")
			if err == nil && int(pending) < len(calls) {
				return fmt.Errorf("%v of %d writes are waiting", pending, len(calls))
			}
			return err
		}))
		for _, proxy := range l.proxies {
			proxy.Kill()
		}
	})
}
