package gateway

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/cputime"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// rehearsalService implements pbftv1.RehearsalServiceServer.
type rehearsalService struct {
	pbftv1.UnimplementedRehearsalServiceServer
	s        *Server
	handover *handoverService
	trials   *cputime.Scheduler
}

// Rehearse reports what an administrative operation would do if the caller submitted it now.
func (r rehearsalService) Rehearse(ctx context.Context, in *pbftv1.RehearseRequest) (*pbftv1.RehearseResponse, error) {
	key := r.s.caller(ctx).key
	if key == nil {
		return nil, status.Error(codes.FailedPrecondition, "this cluster has no administrators, because clients have no keys")
	}

	op, err := request.ParseConfigOp(in.GetOperation())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}

	// A grant that has nothing but a name revokes that name. A client needs no admin right to rehearse its own
	// revocation.
	own := r.s.caller(ctx).name
	revokesItself := own != "" && op.Grant == (request.Grant{Name: own})
	if !revokesItself {
		if err := r.s.may(ctx, request.RightAdmin); err != nil {
			return nil, err
		}
	}

	r.s.refresh(ctx)
	rehearsal, err := api.Ask(ctx, func(ctx context.Context) (*execution.Rehearsal, error) {
		x, err := r.s.backend.Rehearse(ctx, &op, request.Key(key))
		return &x, err
	})
	switch {
	case err != nil:
		return nil, err
	case rehearsal.Unauthorized:
		if err := r.s.mayNow(ctx, request.RightAdmin); err != nil {
			return nil, err
		}
		return nil, status.Error(codes.PermissionDenied, rehearsal.Rejection.Error())
	case rehearsal.Rejection != nil:
		// The reason may quote the caller's settings, and protobuf strings must be UTF-8.
		return &pbftv1.RehearseResponse{Rejection: strings.ToValidUTF8(rehearsal.Rejection.Error(), "\uFFFD")}, nil
	}

	out := &pbftv1.RehearseResponse{Approvals: uint32(rehearsal.Approvals), Needed: uint32(rehearsal.Needed)}
	if in.GetTryUpgrade() && op.Program != nil {
		if err := r.tryUpgrade(ctx, op.Program, out); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// RehearseHandOver performs the same checks as HandOver, but does not hand over or use up the caller's allowance.
func (r rehearsalService) RehearseHandOver(
	ctx context.Context, in *pbftv1.RehearseHandOverRequest,
) (*pbftv1.RehearseHandOverResponse, error) {
	if err := r.handover.permit(ctx); err != nil {
		return nil, err
	}
	if err := r.s.backend.CanHandOver(in.GetView()); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}

	if !r.s.caller(ctx).operator {
		r.handover.mu.Lock()
		defer r.handover.mu.Unlock()
		if err := r.handover.checkRate(in.GetView()); err != nil {
			return nil, err
		}
	}
	return &pbftv1.RehearseHandOverResponse{}, nil
}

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
	ctx, cancel := api.WithWait(ctx)
	defer cancel()
	err := r.trials.Do(ctx, turnOwner(ctx, ""), func() (_ time.Duration, err error) {
		// The trial goes on if its caller hangs up, so it must be paid for in any case.
		began := time.Now()
		out.UpgradeFailure, out.UpgradeTried, err = r.s.backend.TryUpgrade(context.WithoutCancel(ctx), p)
		return time.Since(began), err
	})

	switch {
	case errors.Is(err, cputime.ErrBusy):
		return api.Later(codes.ResourceExhausted, time.Second, "another upgrade of this administrator is waiting to be tried")
	case err != nil:
		return api.Unavailable(ctx, err)
	}
	return nil
}
