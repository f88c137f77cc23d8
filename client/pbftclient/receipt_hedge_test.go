package pbftclient

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestMoreReplicasAreAskedForAProofLaterOnlyIfAllProofsAreSlow(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		c := &Client{o: Options{Retry: time.Second}}
		for _, step := range []struct{ took, want time.Duration }{
			{took: time.Minute, want: 4 * time.Second},
			{took: time.Second, want: 3 * time.Second},
			{took: time.Millisecond, want: minProofHedge},
			{took: time.Second, want: minProofHedge},
		} {
			_, err := c.timeProofs(func(context.Context, grpc.ClientConnInterface) (*pbftv1.ProveResponse, error) {
				time.Sleep(step.took)
				return new(pbftv1.ProveResponse), nil
			})(t.Context(), nil)
			if got := c.proofHedge(); err != nil || got != step.want {
				t.Errorf("after a proof that took %v, the hedge is %v (%v), want %v", step.took, got, err, step.want)
			}
		}
	})
}
