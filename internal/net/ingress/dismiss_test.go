package ingress

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

var errLost = errors.New("lost")

// loseFor runs d with a check that begins to fail after a second, and returns after the given time.
func loseFor(t *testing.T, d *Dismisser, duration time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), duration)
	defer cancel()
	d.Run(ctx, func(ctx context.Context) error {
		wait.Sleep(ctx, time.Second)
		return errLost
	})
}

func TestACrowdReconnectsNoFasterThan500TimesASecond(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		const crowd, seconds = 8000, 120
		d := NewDismisser(slog.New(slog.DiscardHandler))
		closed := 0
		d.HangUpWith(func() int {
			closed += crowd
			return crowd
		})

		loseFor(t, d, seconds*time.Second)
		if closed < 2*crowd || closed > crowd+500*seconds {
			t.Errorf("%d connections were closed in %d seconds", closed, seconds)
		}
	})
}

func TestARoundEndsACallLikeADeadline(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		d := NewDismisser(slog.New(slog.DiscardHandler))
		var running sync.WaitGroup
		defer running.Wait()
		running.Go(func() { loseFor(t, d, time.Minute) })

		released, release := d.Expire(t.Context())
		release()
		call, release := d.Expire(t.Context())
		defer release()
		derived, cancel := context.WithTimeout(call, time.Hour)
		defer cancel()

		<-derived.Done()
		if !errors.Is(derived.Err(), context.DeadlineExceeded) || !errors.Is(DismissalReason(derived), errLost) {
			t.Errorf("the call ended with %v, because of %v", derived.Err(), DismissalReason(derived))
		}
		if err := DismissalReason(released); !errors.Is(err, context.Canceled) {
			t.Errorf("a call that had ended before reports %v", err)
		}
	})
}
