package pbftclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// rehearsalRounds is the maximum number of times that the replicas are asked while their answers differ.
const rehearsalRounds = 4

// A forecast is one replica's prediction of the outcome of a dry run, which the protocol calls a rehearsal.
type forecast struct {
	rejection         string
	approvals, needed int
	denial            string // denial is the reason why the replica refuses the key, or empty.
}

func (adm *admin) dryRun(ctx context.Context, plan *Plan) (Effect, error) {
	if done, err := adm.checkPlan(plan); done {
		return Effect{}, err
	}
	if err := adm.checkPremise(ctx, plan.premise); err != nil {
		return Effect{}, err
	}

	predicted, err := withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) (forecast, error) {
		return rehearse(ctx, v, plan.note.Wrap(plan.op))
	})
	switch {
	case err != nil:
		return Effect{}, err
	case predicted.denial != "":
		return Effect{}, &RefusedError{Reason: "UNAUTHENTICATED", Message: predicted.denial}
	case predicted.rejection != "":
		return Effect{}, &RejectedError{predicted.rejection}
	case predicted.needed == 0:
		return Effect{}, nil
	}

	w := &Waiting{Approvals: predicted.approvals, Needed: predicted.needed}
	if plan.Proposal != nil {
		w.ID = plan.Proposal.ID
	}
	return Effect{Waiting: w}, nil
}

// rehearse returns the forecast that f+1 voters make for an operation.
func rehearse(ctx context.Context, view *clusterview.View, op []byte) (forecast, error) {
	if err := view.Resolve(ctx, clusterview.ResolveTimeout); err != nil {
		return forecast{}, err
	}
	if err := needQuorum(view); errors.Is(err, ErrRefused) {
		return forecast{denial: err.Error()}, nil
	} else if err != nil {
		return forecast{}, err
	}

	// A refusal counts as a forecast, so that it too is believed only from f+1 voters.
	query := func(ctx context.Context, g grpc.ClientConnInterface) (forecast, error) {
		r, err := pbftv1.NewRehearsalServiceClient(g).Rehearse(ctx, &pbftv1.RehearseRequest{Operation: op})
		if clusterview.Denied(err) {
			return forecast{denial: cmp.Or(clusterview.Describe(err), "this key is not allowed to do that")}, nil
		}
		return forecast{rejection: r.GetRejection(), approvals: int(r.GetApprovals()), needed: int(r.GetNeeded())}, err
	}

	for round := 1; ; round++ {
		var tally quorum.Tally[forecast]
		disagreement := &quorum.Disagreement{Needed: view.Voters().WeakQuorum()}
		for a := range clusterview.Poll(ctx, view, query) {
			if a.Err != nil {
				disagreement.Failures = append(disagreement.Failures, quorum.Failure{Replica: a.Replica, Err: a.Err})
				continue
			}

			if view.Voters().Vouch(tally.Add(a.Replica, a.Value)) {
				return a.Value, nil
			}
		}

		// Correct replicas can differ while some have executed more than others, so another round may agree.
		if round == rehearsalRounds || sleep(ctx, changePause) != nil {
			return forecast{}, cmp.Or(context.Cause(ctx), error(disagreement))
		}
	}
}

// A Handover describes what [Client.HandOver] would do.
type Handover struct {
	From Lead // From is the current view.
	To   Lead // To is the next view. If its primary is down, another view follows after view_change_timeout.
}

func (adm *admin) dryRunHandOver(ctx context.Context) (Handover, error) {
	return withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) (Handover, error) {
		old, _, err := findPrimary(ctx, v)
		if err != nil {
			return Handover{}, err
		}

		voters := slices.Collect(v.Voters().All())
		handover := Handover{From: old, To: Lead{
			View:    old.View + 1,
			Primary: voters[(slices.Index(voters, old.Primary)+1)%len(voters)],
		}}

		primary := pbftv1.NewRehearsalServiceClient(v.Conns[old.Primary])
		_, err = primary.RehearseHandOver(ctx, &pbftv1.RehearseHandOverRequest{View: old.View})
		switch status.Code(err) {
		case codes.OK:
		case codes.DeadlineExceeded, codes.Canceled:
			return Handover{}, fmt.Errorf("replica %d, the primary, did not answer in time", old.Primary)
		default:
			return Handover{}, handoverError(old, err)
		}
		return handover, nil
	})
}
