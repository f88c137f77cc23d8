package gateway

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

// The trial of an upgrade holds up execution for as long as its fuel lasts, and one administrator can ask for it
// without a vote. All trials together therefore get a twentieth of the time, and the administrators take turns. While
// the trials rest, each administrator may have one call waiting, and further ones are refused.
const (
	trialShare      = 20
	trialBurst      = time.Second
	maxTrialWaiters = 256
)

func newTrialTurns() *cputime.Scheduler {
	return cputime.NewScheduler(cputime.Limits{Share: trialShare, Burst: trialBurst, MaxWaiting: maxTrialWaiters})
}

// tryUpgrade adds the outcome of a program's upgrade to a response. The rehearsal must have accepted the proposal,
// which shows that the caller is a listed administrator.
func (r rehearsalService) tryUpgrade(ctx context.Context, p *request.Program, out *pbftv1.RehearseResponse) error {
	replica, ok := r.s.backend.(UpgradeTrier)
	if !ok {
		return nil
	}

	ctx, cancel := withWait(ctx)
	defer cancel()
	err := r.trials.Do(ctx, turnOwner(ctx, ""), func() (_ time.Duration, err error) {
		// The trial goes on if its caller hangs up, so it must be paid for in any case.
		began := time.Now()
		out.UpgradeFailure, out.UpgradeTried, err = replica.TryUpgrade(context.WithoutCancel(ctx), p)
		return time.Since(began), err
	})

	switch {
	case errors.Is(err, cputime.ErrBusy):
		return later(codes.ResourceExhausted, time.Second, "another upgrade of this administrator is waiting to be tried")
	case err != nil:
		return errUnavailable(ctx, err)
	}
	return nil
}
