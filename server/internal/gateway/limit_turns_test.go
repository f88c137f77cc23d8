package gateway

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestOneCallerCannotUseUpAllReceipts(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		shared := newCallRate(maxReceipts)
		ctx, cancel := context.WithCancel(t.Context())
		var greedy sync.WaitGroup
		for range 20 {
			greedy.Go(func() {
				for ctx.Err() == nil {
					shared.take(ctx, "greedy")
					time.Sleep(time.Millisecond)
				}
			})
		}
		time.Sleep(time.Second)
		for range 10 {
			began := time.Now()
			if ok := shared.take(ctx, "modest"); !ok || time.Since(began) > 3*time.Second/maxReceipts {
				t.Errorf("take returned %v after %v, want true within three turns", ok, time.Since(began))
			}
		}
		cancel()
		greedy.Wait()
	})
}
