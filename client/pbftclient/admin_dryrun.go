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

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/client/clusterview"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// rehearsalRounds is the maximum number of times that the replicas are asked while their answers differ.
const rehearsalRounds = 4

// A forecast is one replica's prediction of the outcome of a dry run, which the protocol calls a rehearsal.
type forecast struct {
	rejection         string
	approvals, needed int
	denial            string // denial is the reason why the replica refuses the key, or empty.
	outdated          bool   // outdated is set if the replica's release does not support rehearsals.
}

func (adm *admin) dryRun(ctx context.Context, p *Plan) (Effect, error) {
	if done, err := adm.checkPlan(p); done {
		return Effect{}, err
	}
	if err := adm.checkPremise(ctx, p.premise); err != nil {
		return Effect{}, err
	}

	f, err := withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) (forecast, error) {
		return rehearse(ctx, v, p.note.Wrap(p.op))
	})
	switch {
	case err != nil:
		return Effect{}, err
	case f.denial != "":
		return Effect{}, &RefusedError{Reason: "UNAUTHENTICATED", Message: f.denial}
	case f.rejection != "":
		return Effect{}, &RejectedError{f.rejection}
	case f.needed == 0:
		return Effect{Unchecked: f.outdated}, nil
	}
	w := &Waiting{Approvals: f.approvals, Needed: f.needed}
	if p.Proposal != nil {
		w.ID = p.Proposal.ID
	}
	return Effect{Waiting: w}, nil
}

// rehearse returns the forecast that f+1 voters make for an operation. If f+1 voters run a release that does not
// support rehearsals, it reports that only if no f+1 others agree on an actual forecast.
func rehearse(ctx context.Context, v *clusterview.View, op []byte) (forecast, error) {
	if err := v.Resolve(ctx, clusterview.ResolveTimeout); err != nil {
		return forecast{}, err
	}
	if err := needQuorum(v); errors.Is(err, ErrRefused) {
		return forecast{denial: err.Error()}, nil
	} else if err != nil {
		return forecast{}, err
	}
	query := func(ctx context.Context, g grpc.ClientConnInterface) (forecast, error) {
		r, err := pbftv1.NewRehearsalServiceClient(g).Rehearse(ctx, &pbftv1.RehearseRequest{Operation: op})
		switch {
		case status.Code(err) == codes.Unimplemented:
			return forecast{outdated: true}, nil
		case clusterview.Denied(err):
			return forecast{denial: cmp.Or(clusterview.Describe(err), "this key is not allowed to do that")}, nil
		}
		return forecast{rejection: r.GetRejection(), approvals: int(r.GetApprovals()), needed: int(r.GetNeeded())}, err
	}
	for round := 1; ; round++ {
		var tally quorum.Tally[forecast]
		d := &quorum.Disagreement{Needed: v.Voters().Witnesses()}
		for a := range clusterview.Poll(ctx, v, query) {
			if a.Err != nil {
				d.Failures = append(d.Failures, quorum.Failure{Replica: a.Replica, Err: a.Err})
			} else if v.Voters().Vouch(tally.Add(a.Replica, a.Value)) && !a.Value.outdated {
				return a.Value, nil
			}
		}
		if f, ok := tally.Agreed(v.Voters()); ok {
			return f, nil
		}
		if round == rehearsalRounds || sleep(ctx, changePause) != nil {
			return forecast{}, cmp.Or(context.Cause(ctx), error(d))
		}
	}
}

// A Handover describes what [Client.HandOver] would do.
type Handover struct {
	From Lead // From is the current view.
	To   Lead // To is the next view. If its primary is down, another view follows after view_change_timeout.

	// Unchecked is set if the primary runs a release that cannot say in advance whether it would hand over.
	Unchecked bool
}

func (adm *admin) dryRunHandOver(ctx context.Context) (Handover, error) {
	return withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) (Handover, error) {
		old, _, err := findPrimary(ctx, v)
		if err != nil {
			return Handover{}, err
		}
		voters := slices.Collect(v.Voters().All())
		h := Handover{From: old, To: Lead{
			View:    old.View + 1,
			Primary: voters[(slices.Index(voters, old.Primary)+1)%len(voters)],
		}}
		primary := pbftv1.NewRehearsalServiceClient(v.Conns[old.Primary])
		_, err = primary.RehearseHandOver(ctx, &pbftv1.RehearseHandOverRequest{View: old.View})
		switch status.Code(err) {
		case codes.OK:
		case codes.Unimplemented:
			h.Unchecked = true
		case codes.DeadlineExceeded, codes.Canceled:
			return Handover{}, fmt.Errorf("replica %d, the primary, did not answer in time", old.Primary)
		default:
			return Handover{}, handoverError(old, err)
		}
		return h, nil
	})
}
