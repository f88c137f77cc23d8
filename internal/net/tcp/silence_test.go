package tcp_test

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/net/tcp"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestOnlyASilentConnectionBesideAWorkingOneIsForgotten(t *testing.T) {
	const never = time.Hour
	for name, test := range map[string]struct {
		oldAnswers, newAnswers time.Duration // These are the times from which on each connection answers.
		forgotten, tried       bool
	}{
		"idle":                    {1100 * time.Millisecond, 0, false, false},
		"forgotten":               {never, 0, true, true},
		"the firewall was absent": {never, 9 * time.Second, true, true},
		"the server is frozen":    {never, never, false, true},
		"the server was starved":  {7 * time.Second, 5 * time.Second, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			testport.Bubble(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
				defer cancel()

				began, tried := time.Now(), false
				forgotten := tcp.SilenceCheck{
					Patience: time.Second,
					Alive:    func() bool { return time.Since(began) >= test.oldAnswers },
					Ping:     func(ctx context.Context) { <-ctx.Done() },
					Dial: func(ctx context.Context) bool {
						tried = true
						return wait.Sleep(ctx, test.newAnswers-time.Since(began))
					},
				}.Forgotten(ctx)
				if forgotten != test.forgotten || tried != test.tried {
					t.Errorf("forgotten=%t and tried=%t, want %t and %t", forgotten, tried, test.forgotten, test.tried)
				}
			})
		})
	}
}

func TestAnUploadGetsTheTimeThatASlowUplinkNeeds(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		near, far := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, far) }()
		var meter tcp.SilenceMeter
		conn := meter.Wrap(near)
		defer conn.Close()

		for range 160 {
			_, _ = conn.Write(make([]byte, 1<<10))
		}
		for _, want := range []bool{true, false} {
			time.Sleep(8 * time.Second)
			if meter.Uploading() != want {
				t.Errorf("Uploading is %t, want %t", !want, want)
			}
		}
	})
}
