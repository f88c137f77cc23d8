//go:build !quick

package proxy

import (
	"context"
	"testing"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/gateway"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestRequestsInProgressTakeALimitedAmountOfMemory(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 1, "")
		ctx, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		d := &proxy{o: Options{Name: "proxy"}, key: keeperOf(c), ctx: ctx, places: make(chan struct{}, maxOrders)}
		d.disks = door.NewDiskWatch(ctx)
		c.Stop()
		const others = 128<<20 - 10<<10 // Requests count 4 KiB each, so the third one crosses the limit.
		d.bytes.Store(others)
		for number, want := range []gateway.Reason{gateway.Admitted, gateway.Admitted, gateway.Admitted, gateway.Overloaded} {
			g := request.Group{Client: "7", Session: 1, Requests: []request.Request{
				{Number: uint64(number), Kind: request.KindOperation, ClientTime: request.NoClientTime},
			}}
			view, err := request.ParseGroup(g.Append(nil))
			if err != nil {
				t.Fatal(err)
			}
			if got := d.Forward(view, func(error) {}); got != want {
				t.Errorf("request %d got %v, want %v", number, got, want)
			}
		}
		giveUp()
		d.orders.Wait()
		if left := d.bytes.Load() - others; left != 0 {
			t.Errorf("%d bytes are still counted after the requests have ended", left)
		}
	})
}
