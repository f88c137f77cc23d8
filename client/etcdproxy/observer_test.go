//go:build !quick

package etcdproxy

import (
	"context"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

type slowReader struct {
	v3electionpb.Election_ObserveServer
}

func (slowReader) Send(*v3electionpb.LeaderResponse) error {
	time.Sleep(time.Second)
	return nil
}

func TestOnlyAnObserverThatFallsBehindIsDropped(t *testing.T) {
	for pause, want := range map[time.Duration]bool{0: true, time.Second: false} {
		testport.Bubble(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			o := &observer{Election_ObserveServer: slowReader{}, ctx: ctx, cancel: cancel}
			for range 6 {
				if time.Sleep(pause); o.Send(nil) != nil {
					t.Fatal("Send failed")
				}
			}
			if dropped := ctx.Err() != nil; dropped != want {
				t.Errorf("with pauses of %s between events, dropped = %t, want %t", pause, dropped, want)
			}
		})
	}
}
