package gateway

import (
	"context"
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A slowTrier's trials take a fifth of a second each, whether or not anybody waits for them.
type slowTrier struct {
	bareMember
	busy time.Duration
}

func (s *slowTrier) TryUpgrade(ctx context.Context, _ *request.Program) (failure string, tried bool, _ error) {
	const cost = 200 * time.Millisecond
	s.busy += cost
	select {
	case <-time.After(cost):
	case <-ctx.Done():
	}
	return "", true, ctx.Err()
}

func TestTrialsOfUpgradesLeaveTheReplicaItsTime(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		replica := &slowTrier{}
		r := rehearsalService{s: &Server{backend: replica}, trials: newTrialTurns()}

		// The caller hangs up at once, in the hope of not being charged.
		const period = time.Minute
		for end := time.Now().Add(period); time.Now().Before(end); {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			_ = r.tryUpgrade(ctx, &request.Program{}, &pbftv1.RehearseResponse{})
			cancel()
		}

		if replica.busy < time.Second || replica.busy > period/10 {
			t.Errorf("the trials have taken %v of %v, want about a twentieth", replica.busy, period)
		}
	})
}
