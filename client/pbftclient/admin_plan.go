package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A client changes a cluster in three steps. It edits a copy of the cluster's latest configuration, submits the copy,
// and waits for it to take effect. The request includes the digest of the original, so the cluster refuses it if
// somebody else has made a change in the meantime. No values are taken from the client's own configuration.

const (
	pendingTimeout = time.Minute      // pendingTimeout bounds the wait for an earlier change to take effect.
	quorumTimeout  = 10 * time.Second // quorumTimeout bounds the wait for replicas that are starting.
	changePause    = 100 * time.Millisecond
)

// ErrInvalid matches the error for an argument that cannot be used, such as a malformed key or an unknown setting.
var ErrInvalid = errors.New("pbftclient: invalid argument")

// invalidf returns an error that matches ErrInvalid.
func invalidf(format string, args ...any) error {
	return markedError{error: escape.RedactError(fmt.Errorf(format, args...)), mark: ErrInvalid}
}

// A RejectedError means that the cluster's rules do not allow an administrator's request, which therefore has no
// effect.
type RejectedError struct{ Reason string }

// Error implements error.
func (e *RejectedError) Error() string { return e.Reason }

// A Plan is an administrator's request that has been prepared, but not sent. [Client.DryRun] asks the cluster what the
// request would do, and [Client.Apply] sends it.
//
// Plans are created by [Client.PlanEdit], [Client.PlanGrant], [Client.PlanApproval] and [PlanWithdrawal]. The fields
// only describe the request: modifying them does not change it.
type Plan struct {
	// Changes is a human-readable description of everything that the request would change, with one line for each
	// difference.
	Changes []string

	// Unneeded is set if the cluster is known to be in the requested state already. Apply and DryRun then send nothing.
	Unneeded bool

	// Before and After hold the shared values before and after a change of members or settings. They are nil for other
	// requests. If the change needs newer rules, After has a higher rules_version than the caller asked for.
	Before, After *config.Config

	// Replica is the index of the replica that an [Edit] adds, removes or changes, or -1 if there is none. NeedsStart is
	// set if the operator must start that replica once the change has taken effect.
	Replica    int
	NeedsStart bool

	Grant    *Grant  // Grant is the grant or revocation that the request makes or approves, or nil.
	Proposal *Review // Proposal is the proposal that the request approves, or nil.

	Program *Deployment // Program is the deployment that the request proposes or approves, or nil.

	note          request.Note // note precedes op in the request.
	removesCaller bool
	premise       *premise // premise is nil unless the plan updates a grant or a space.
	refusal       error    // refusal says why the request must not be sent, although the plan can be reviewed.

	op    []byte // op is the encoded operation.
	epoch uint64 // epoch is the latest epoch that had been ordered when a change was planned.
}

// SetReason attaches a reason of up to 256 bytes to the request, such as the number of a ticket. The approvers and the
// audit trail see it. It needs rules_version 3. The change that introduces that version is still made under the older
// rules, so it goes without its reason, and Changes gains a warning.
func (p *Plan) SetReason(reason string) error {
	if err := (request.Note{Reason: reason}).Check(); err != nil {
		return markedError{error: err, mark: ErrInvalid}
	}

	tooEarly := reason != "" && p.After != nil &&
		p.Before.RulesVersion < rules.OrganisationsSince && p.After.RulesVersion >= rules.OrganisationsSince
	if tooEarly {
		p.Changes = append(p.Changes, "warning: the reason is not recorded, because the present rules have no place for it")
		return nil
	}

	p.note.Reason = reason
	return nil
}

// An Effect says what an administrator's request has done or, after [Client.DryRun], would do.
type Effect struct {
	// Waiting is not nil if nothing has changed yet, because a proposal needs more approvals. After a dry run, its ID is
	// zero unless the proposal already exists.
	Waiting *Waiting

	// Epoch is the epoch with which a change of members or settings takes effect; see [Client.AwaitEpoch]. It is 0 for
	// other requests, which take effect at once, and after a dry run.
	Epoch uint64

	// Message is the cluster's own answer, such as "granted", or says when a program became active. It is empty if
	// Waiting is set, and after a dry run.
	Message string
}

func (adm *admin) planEdit(ctx context.Context, edit Edit, force bool) (*Plan, error) {
	if edit.apply == nil {
		return nil, invalidf("the Edit is empty: create it with a function such as AddReplica")
	}
	return withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) (*Plan, error) {
		return patiently(ctx, func() (*Plan, error) { return planEdit(ctx, v, adm.namesOf(ctx), edit, force) })
	})
}

var errPending = errors.New("an earlier change has been ordered but has not taken effect; " +
	"\"pbft status\" shows which replicas are holding it up")

func planEdit(ctx context.Context, view *clusterview.View, names namesSource, edit Edit, force bool) (*Plan, error) {
	m, err := confirmedMembers(ctx, view)
	switch {
	case err != nil:
		return nil, err
	case view.Known.Changed() && len(founding.Owners(m.Config).Leavers()) > 0:
		// Replicas are still leaving, and the next removal would void a proposal.
		return nil, errPending
	case m.Pending && view.Found.InForce(m.Digest) &&
		(m.Config.AdminQuorum > 1 || (edit.ofReplica && m.Config.RulesVersion > 0)):
		// The pending change is only a rejoin. A faulty replica can request one rejoin after another, so neither a
		// proposal nor a change to that replica may wait for them.
	case m.Pending:
		return nil, errPending
	}

	// The edit works on a copy, because the plan is checked and described by comparing it with the original.
	next := *m.Config
	next.Nodes = slices.Clone(next.Nodes)
	next.Admins = slices.Clone(next.Admins)
	plan := &Plan{Before: m.Config, After: &next, Replica: -1, epoch: m.Epoch}
	if err := edit.apply(m, plan); err != nil {
		return nil, err
	}

	// Encoding the owners again drops the entries of any members that the edit has removed.
	next.Organisations = founding.Owners(&next).String()
	if next.Organisations != "" && m.Config.RulesVersion < rules.OrganisationsSince {
		return nil, &RejectedError{rules.NamesTooEarly.With()}
	}
	if err := founding.CheckHandovers(m.Config, &next); err != nil {
		return nil, &RejectedError{err.Error()}
	}

	keys := rules.KeyLimits{Retention: next.IdempotencyRetention, Memory: next.IdempotencyMemory}
	if len(keys.Values()) > 0 && m.Config.RulesVersion < rules.KeysSince {
		return nil, &RejectedError{rules.ErrNoKeys.Error() + "; do that first, in a change of its own"}
	}
	if next.OwnSpaces > 0 && m.Config.RulesVersion < rules.OwnSpacesSince {
		return nil, &RejectedError{errNoOwnSpaces}
	}

	settings, err := membership.Settings(&next)
	if err != nil {
		return nil, markedError{error: err, mark: ErrInvalid}
	}
	if slices.Equal(next.Shared(), m.Config.Shared()) {
		plan.Unneeded = true
		return plan, nil
	}

	// If further replicas are to leave in later epochs, the cluster must survive each of those steps too.
	plan.After = founding.Final(&next)
	if !slices.Equal(plan.After.Nodes, next.Nodes) {
		if err := m.checkRemaining(&next); err != nil {
			return nil, err
		}
	}
	if err := m.checkRoom(&next); err != nil {
		return nil, err
	}
	if err := m.checkSupport(plan.After, force); err != nil {
		return nil, err
	}

	plan.Changes = describeChange(m.Config, &next)
	plan.Changes = append(plan.Changes, describeClients(grantsOf(ctx, view), m.Config, &next, plan.note.Organisation)...)
	plan.Changes = append(plan.Changes, m.describeOwnSpaces(ctx, m.Config, &next)...)
	plan.Changes = append(plan.Changes, founding.AuthorWarnings(m.Config, &next, m.own, plan.note.Organisation)...)
	plan.Changes = append(plan.Changes, m.keyWarnings(&next)...)
	plan.Changes = append(plan.Changes, m.chargeWarnings(ctx, &next)...)
	plan.Changes = append(plan.Changes, m.indispensableWarnings(&next)...)
	plan.Changes = append(plan.Changes, names.warnings(m.Config, &next)...)
	plan.Changes = append(plan.Changes, describeRaise(grantsOf(ctx, view), m.Config, &next)...)

	plan.op = (&Change{From: m.Digest, Settings: settings}).AppendOp(nil)
	plan.removesCaller = !slices.Contains(next.Admins, m.own)

	// The rules in force would let a raise that is blocked collect approvals, and refuse only the last one.
	if raisesToOwnClients(m.Config, &next) && next.Organisations != "" {
		if predicted, _ := rehearse(ctx, view, plan.note.Wrap(plan.op)); predicted.rejection != "" {
			plan.refusal = &RejectedError{predicted.rejection}
		}
	}
	return plan, nil
}

// A notYetError is an error that may go away if the client waits a little.
type notYetError struct{ error }

// patiently calls try until it succeeds or fails permanently. It keeps retrying for a while if replicas may still be
// starting, or if an earlier change has been ordered but has not yet taken effect.
func patiently(ctx context.Context, try func() (*Plan, error)) (*Plan, error) {
	for began := time.Now(); ; {
		p, err := try()

		// Success and permanent errors leave the patience at zero, and so return at once.
		var patience time.Duration
		switch {
		case errors.Is(err, errPending):
			patience = pendingTimeout
		case errors.As(err, &notYetError{}), errors.Is(err, membership.ErrUnconfirmed):
			patience = quorumTimeout
		}
		if time.Since(began) >= patience {
			return p, err
		}

		if stopped := sleep(ctx, changePause); stopped != nil {
			return nil, fmt.Errorf("%w; nothing was changed: %w", stopped, err)
		}
	}
}

// PlanWithdrawal prepares the withdrawal of a proposal. Only the proposal's author can apply it.
func PlanWithdrawal(id ProposalID) *Plan {
	return &Plan{
		Changes: []string{"withdraw proposal " + id.String()}, Replica: -1,
		op: (&request.Vote{Proposal: id, Withdraw: true}).AppendOp(nil),
	}
}

// PlanRejection prepares the rejection of a proposal. Rejections close it once the remaining administrators are too
// few to approve it.
func PlanRejection(id ProposalID) *Plan {
	return &Plan{
		Changes: []string{"reject proposal " + id.String()}, Replica: -1,
		op: (&request.Vote{Proposal: id, Reject: true}).AppendOp(nil),
	}
}

var errNoPlan = invalidf("the Plan is empty: create it with a method such as PlanEdit")

func (adm *admin) apply(ctx context.Context, p *Plan) (Effect, error) {
	if done, err := adm.checkPlan(p); done {
		return Effect{}, err
	}
	if p.premise != nil {
		return adm.applyUpdate(ctx, p)
	}
	return adm.sendPlan(ctx, p)
}

// sendPlan submits the plan's request, and interprets the result.
func (adm *admin) sendPlan(ctx context.Context, p *Plan) (Effect, error) {
	result, err := adm.submit(ctx, p.note.Wrap(p.op), request.KindConfig)
	if err != nil {
		return Effect{}, err
	}

	if w, waiting := result.Waiting(); waiting {
		return Effect{Waiting: &w}, nil
	}
	if result.Gone {
		return Effect{}, errors.New("the request was executed, but its result is longer than max_cached_result; " +
			"\"pbft proposals --all\" shows what became of it")
	}

	effect := Effect{Message: string(result.Value)}
	if reason, rejected := strings.CutPrefix(effect.Message, "ERROR "); rejected {
		return Effect{}, &RejectedError{reason}
	}
	if act, approved := rules.ApprovedIn(effect.Message); approved {
		return adm.awaitActivation(ctx, act, "")
	}
	_, err = fmt.Sscanf(effect.Message, string(rules.EpochBegins), &effect.Epoch, new(uint64))
	if err != nil && p.After != nil {
		effect.Epoch = p.epoch + 1
	}

	// The replicas will refuse this key from that epoch on, which awaitEpoch must not mistake for a failure.
	if p.removesCaller {
		adm.removedIn.Store(effect.Epoch)
	}
	return effect, nil
}

// checkPlan reports whether the caller should return without sending the plan's request. In that case, the error says
// why, or is nil if the plan is unneeded.
func (adm *admin) checkPlan(p *Plan) (done bool, err error) {
	switch {
	case adm.o.Signer == nil:
		return true, errNoKey
	case p == nil, p.op == nil && !p.Unneeded:
		return true, errNoPlan
	case p.refusal != nil:
		return true, p.refusal
	}
	return p.op == nil, nil
}
