package wait_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestListenWaitsOnlyForWhatMayStillArrive(t *testing.T) {
	noInterface := &net.OpError{Addr: &net.TCPAddr{Zone: "wg0"}, Err: syscall.EINVAL}
	for name, test := range map[string]struct {
		failure  error
		lasts    time.Duration
		opens    bool
		warnings int
	}{
		"a late address":      {failure: syscall.EADDRNOTAVAIL, lasts: 5 * time.Second, opens: true},
		"a late interface":    {failure: noInterface, lasts: 5 * time.Second, opens: true},
		"a very late name":    {failure: &net.DNSError{Name: "a.example"}, lasts: 3 * time.Minute, opens: true, warnings: 3},
		"an interrupted wait": {failure: syscall.EADDRNOTAVAIL, lasts: time.Hour, warnings: 5},
		"a port in use":       {failure: syscall.EADDRINUSE, lasts: time.Second},
		"a malformed port":    {failure: &net.DNSError{Name: "tcp/80x"}, lasts: time.Second},
	} {
		testport.Bubble(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()

			var log strings.Builder
			began := time.Now()
			listen := wait.Listen(ctx, slog.New(slog.NewTextHandler(&log, nil)), func(_, _ string) (net.Listener, error) {
				if time.Since(began) < test.lasts {
					return nil, test.failure
				}
				return &net.TCPListener{}, nil
			})

			ln, err := listen("tcp", "a.example:30000")
			if (ln != nil) != test.opens || errors.Is(err, test.failure) == test.opens {
				t.Errorf("%s: the error is %v, but whether the port opens should be %v", name, err, test.opens)
			}
			if got := strings.Count(log.String(), "level=WARN"); got != test.warnings {
				t.Errorf("%s: got %d warnings, want %d:\n%s", name, got, test.warnings, &log)
			}
		})
	}
}
