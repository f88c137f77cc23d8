//go:build !quick

package etcdproxy

import (
	"slices"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestOnlyHugeWatchResponsesWaitForTheirTurnToBeEncoded(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		turns := make(bulkEncodings, 1)
		turns <- struct{}{}
		encode := func(events int) <-chan error {
			done := make(chan error, 1)
			go func() {
				_, err := turns.codec(wire.Codec()).Marshal(&pb.WatchResponse{Events: slices.Repeat([]*mvccpb.Event{{}}, events)})
				done <- err
			}()
			synctest.Wait()
			return done
		}
		huge, smaller := encode(hugeEvents), encode(hugeEvents-1)
		if len(huge) != 0 || len(smaller) != 1 {
			t.Errorf("%d huge and %d smaller responses were encoded out of turn, want 0 and 1", len(huge), len(smaller))
		}
		<-turns
		if err := <-huge; err != nil || len(turns) != 0 {
			t.Errorf("the encoding ended with the error %v, and kept %d turns", err, len(turns))
		}
	})
}
