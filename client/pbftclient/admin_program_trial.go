package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/program"
)

// This file has the replicas try the upgrade of a program before it is proposed, so that nobody is asked to approve one
// that must fail, and again before it is approved, because its author may have forced it.

// trialPatience extends the wait for a trial, which may have to queue behind those of other administrators.
const trialPatience = 30 * time.Second

// A trialVerdict is what f+1 replicas must agree on. The reason for a failure is not part of it, because correct
// replicas try the upgrade at different times and on different states.
type trialVerdict int

const (
	upgradeWorks trialVerdict = iota
	upgradeFails
	upgradeUntried   // The replica is too old to try it.
	proposalRejected // The proposal would be refused for another reason, which its result will give.
)

// These are the words for a trial that has not succeeded.
const (
	findingFails    = "the function upgrade fails on the current state: "
	findingNotTried = "the function upgrade could not be tried: "
	findingTooOld   = "the function upgrade was not tried, because too few replicas have been upgraded; " +
		"try it on a backup (see docs/programs.md#upgrade)"
)

// A trial is one replica's word on an upgrade.
type trial struct {
	verdict trialVerdict
	failure string
}

// Force lets a plan from [Client.PlanProgram] be applied although its program has failed the trial, could not be
// tried, or repeats an upgrade that has run before. Use it if the upgrade depends on something that will have changed
// by the last approval, or is safe to run again. The reason becomes a warning in Changes. Force does nothing to other
// plans.
func (p *Plan) Force() {
	if failed, ok := errors.AsType[failedTrial](p.refusal); ok {
		p.Changes = append(p.Changes, "warning: "+failed.finding)
		p.refusal = nil
	}
}

// A failedTrial is the refusal of a plan that Plan.Force overrides.
type failedTrial struct {
	error
	finding string
}

func (f failedTrial) Unwrap() error { return f.error }

// tryUpgrade gives the plan for a program a refusal, unless f+1 replicas say that it would become active now. If they
// are too old to say, it adds a warning.
func (p *Plan) tryUpgrade(ctx context.Context, view *clusterview.View) {
	reject := func(finding, remedy string) {
		reason := fmt.Sprintf("nothing was proposed, because %s; %s", finding, remedy)
		p.refusal = failedTrial{error: &RejectedError{Reason: reason}, finding: finding}
	}

	d := p.Program
	if program.LacksUpgrade(d.Source, d.Language) {
		return
	}
	if err := program.Check(d.Source, d.Language); err != nil && program.CheckLanguage(d.Language) == nil {
		reject("the program cannot become active", fmt.Sprintf("it is not valid: %.200q", err.Error()))
		return
	}

	switch agreed, err := runTrial(ctx, view, p.op); {
	case err != nil:
		finding := findingNotTried + err.Error()
		refusal := fmt.Errorf("nothing was proposed; try again, or skip the trial with --force: %s", finding)
		p.refusal = failedTrial{error: markedError{error: refusal, mark: ErrNotSent}, finding: finding}
	case agreed.verdict == upgradeFails:
		reject(findingFails+agreed.failure,
			"correct it (see docs/programs.md#upgrade), or use --force if the cause will be gone by the last approval")
	case agreed.verdict == upgradeUntried:
		p.Changes = append(p.Changes, "warning: "+findingTooOld)
	}
}

// refuseRepeatedUpgrade gives the plan for a program a refusal if its upgrade has run before. The trial cannot notice
// that a conversion is applied twice.
func (adm *admin) refuseRepeatedUpgrade(ctx context.Context, p *Plan, history *deployment.History) error {
	d := p.Program
	isActive := history.Active() == deployment.Activation{Name: d.SHA256, Language: d.Language} // The cluster says so.
	if d.Replaces == "" || isActive || program.LacksUpgrade(d.Source, d.Language) {
		return nil
	}

	finding, err := adm.findRepeatedUpgrade(ctx, p, history)
	if finding == "" {
		return err
	}

	if p.refusal != nil { // Whoever overrides that refusal must learn of this one too.
		p.Changes = append(p.Changes, "warning: "+finding)
		return nil
	}
	reason := "nothing was proposed, because " + finding +
		"; remove the function, or use --force if it is safe to repeat"
	p.refusal = failedTrial{error: &RejectedError{Reason: reason}, finding: finding}
	return nil
}

// An earlier source may have left the history, and a faulty replica may keep silent about that. These bound the search.
const (
	maxCompared     = 10
	comparePatience = 5 * time.Second
)

// findRepeatedUpgrade says where the upgrade of a plan's program has run before, or returns "". It adds a warning to
// the plan if a recent program's source is missing.
func (adm *admin) findRepeatedUpgrade(ctx context.Context, p *Plan, history *deployment.History) (string, error) {
	d := p.Program
	if _, known := history.LanguageOf(d.SHA256); known {
		return "this file has been active before, and its function upgrade would convert the data again", nil
	}

	const finding = "the function upgrade is the same as in %s, and would convert the data again"
	active, err := adm.programSource(ctx, d.Replaces)
	if err != nil {
		return "", err
	}
	if program.SameUpgrade(d.Source, d.Language, active, history.Active().Language) {
		return fmt.Sprintf(finding, "the active program"), nil
	}

	search, cancel := context.WithTimeout(ctx, comparePatience)
	defer cancel()
	for _, earlier := range history.Replaced(maxCompared) {
		name := "the earlier program " + earlier.Name
		source, err := adm.programSource(search, earlier.Name)
		if err != nil {
			p.Changes = append(p.Changes, "warning: the function upgrade could not be compared with that of "+name)
			return "", context.Cause(ctx)
		}
		if program.SameUpgrade(d.Source, d.Language, source, earlier.Language) {
			return fmt.Sprintf(finding, name), nil
		}
	}
	return "", nil
}

// warnOfUpgrade adds a warning to the approval of a program, unless f+1 replicas say that it would become active now.
// It never refuses, because the cause may be gone by the last approval.
func (adm *admin) warnOfUpgrade(ctx context.Context, p *Plan) {
	d := p.Program
	if d == nil || p.Proposal.State != ProposalOpen || p.refusal != nil || program.LacksUpgrade(d.Source, d.Language) {
		return
	}

	// The replicas try only what is being proposed, so the approver rehearses a proposal of the same program.
	agreed, err := withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) (trial, error) {
		op, err := d.operation()
		if err != nil {
			return trial{}, err
		}
		return runTrial(ctx, v, op.AppendOp(nil))
	})

	var finding string
	switch {
	case err != nil:
		finding = findingNotTried + err.Error()
	case agreed.verdict == upgradeFails:
		finding = findingFails + agreed.failure
	case agreed.verdict == upgradeUntried:
		finding = findingTooOld
	case agreed.verdict == proposalRejected:
		finding = findingNotTried + "that needs a key that could propose this program now"
	default:
		return
	}
	p.Changes = append(slices.Clip(p.Changes), "warning: "+finding)
	p.Proposal.Changes = append(slices.Clip(p.Proposal.Changes), "warning: "+finding)
}

// runTrial has the replicas try the upgrade of the program that op would propose.
func runTrial(ctx context.Context, view *clusterview.View, op []byte) (trial, error) {
	patient := *view
	patient.Patience += trialPatience
	ask := func(ctx context.Context, g grpc.ClientConnInterface) (trial, error) { return askForTrial(ctx, g, op) }
	return countTrials(view.Voters(), clusterview.Poll(ctx, &patient, ask))
}

// countTrials returns the verdict of f+1 voters. Its failure is printable.
func countTrials(voters quorum.Voters, answers iter.Seq[quorum.Answer[trial]]) (trial, error) {
	var verdicts quorum.Tally[trialVerdict]
	var failures quorum.Tally[string]
	disagreement := &quorum.Disagreement{Needed: voters.WeakQuorum()}
	for a := range answers {
		if a.Err != nil {
			disagreement.Failures = append(disagreement.Failures, quorum.Failure{Replica: a.Replica, Err: a.Err})
			continue
		}

		verdict := a.Value.verdict
		same := verdicts.Add(a.Replica, verdict)
		if verdict == upgradeFails {
			failures.Add(a.Replica, escape.Clip(a.Value.failure, rules.MaxFailure))
		}

		if verdict != upgradeUntried && voters.Vouch(same) {
			return trial{verdict: verdict, failure: describeFailure(&failures, voters)}, nil
		}

		// The old replicas answer first, so their word counts only once too few others are left.
		if verdict == upgradeUntried && !voters.Vouch(^same) {
			break
		}
	}

	if voters.Vouch(verdicts.Saying(upgradeUntried)) {
		return trial{verdict: upgradeUntried}, nil
	}
	return trial{}, disagreement
}

// describeFailure quotes the reason, which the program has chosen, so that it cannot pass for the client's own words.
func describeFailure(failures *quorum.Tally[string], voters quorum.Voters) string {
	if text, ok := failures.Agreed(voters); ok {
		return strconv.Quote(text)
	}
	return quorum.Explain(failures, voters)
}

func askForTrial(ctx context.Context, conn grpc.ClientConnInterface, op []byte) (trial, error) {
	in := &pbftv1.RehearseRequest{Operation: op, TryUpgrade: true}
	switch out, err := pbftv1.NewRehearsalServiceClient(conn).Rehearse(ctx, in); {
	case clusterview.Denied(err), out.GetRejection() != "":
		return trial{verdict: proposalRejected}, nil
	case err != nil:
		return trial{}, err
	case !out.GetUpgradeTried():
		return trial{verdict: upgradeUntried}, nil
	case out.GetUpgradeFailure() != "":
		return trial{verdict: upgradeFails, failure: out.GetUpgradeFailure()}, nil
	}
	return trial{verdict: upgradeWorks}, nil
}
