package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A premise is the state of a grant or a space from which an update has copied the values that it does not name.
//
// The replicas only know requests that replace everything, so an update must not be applied once its premise has
// changed. From the moment that it is a proposal, the rules see to that: another change of the same name or prefix
// makes it void. The client covers the time until then, unless the rules let a grant cite its name's revision.
type premise struct {
	subject       string // subject names the grant or the space in errors.
	client        string // client is the name of the grant, or empty for a space.
	before, after auditedValues
	read          func(context.Context, *admin) (auditedValues, error)
}

// auditedValues describes a grant or a space with the names and formats of the audit trail, which are frozen.
type auditedValues map[string]string

func grantPremise(now, wanted GrantInfo) *premise {
	values := func(g GrantInfo) auditedValues {
		if g.Rights == 0 {
			return auditedValues{"key": "", "rights": "", "ids": "", "organisation": ""}
		}
		return auditedValues{
			"key": g.Key, "rights": g.Rights.String(), "ids": fmt.Sprint(g.IDs), "organisation": g.Organisation,
		}
	}

	return &premise{
		subject: "the grant of " + quoteName(wanted.Name),
		client:  wanted.Name,
		before:  values(now),
		after:   values(wanted),
		read: func(ctx context.Context, adm *admin) (auditedValues, error) {
			g, err := adm.confirmedGrant(ctx, wanted.Name)
			return values(g.GrantInfo), err
		},
	}
}

// spacePremise returns the premise of an update that changes a space from now to wanted.
func spacePremise(now, wanted Space) *premise {
	const quoted rules.Text = "%q"
	values := func(s Space) auditedValues {
		var writers []string
		for _, name := range s.Writers {
			writers = append(writers, quoted.With(name))
		}
		return auditedValues{
			"prefix": quoted.With(s.Prefix), "writers": strings.Join(writers, ","),
			"quota": strconv.Itoa(s.Quota), "compact": strconv.FormatBool(s.Compact),
		}
	}

	return &premise{
		subject: "the space " + quoteName(now.Prefix),
		before:  values(now),
		after:   values(wanted),
		read: func(ctx context.Context, adm *admin) (auditedValues, error) {
			s, err := adm.confirmedSpace(ctx, now.Prefix)
			return values(s), err
		},
	}
}

// allows reports whether the update may replace the given values. It does no harm to apply it twice.
func (m *premise) allows(values auditedValues) bool {
	return maps.Equal(values, m.before) || maps.Equal(values, m.after)
}

// checkPremise returns an error unless the premise, which may be nil, still holds.
func (adm *admin) checkPremise(ctx context.Context, m *premise) error {
	if m == nil {
		return nil
	}

	now, err := m.read(ctx, adm)
	if err == nil && !m.allows(now) {
		return &RejectedError{Reason: m.subject + " has changed since this update was prepared; make the update again"}
	}
	return err
}

// applyUpdate applies a plan that has a premise.
func (adm *admin) applyUpdate(ctx context.Context, p *Plan) (Effect, error) {
	// The trail is measured first, so that the search afterwards is sure to include this update's own act.
	acts := adm.countActs(ctx)
	if err := adm.checkPremise(ctx, p.premise); err != nil {
		return Effect{}, err
	}
	testhook.RunUpdateHook(ctx)

	e, err := adm.sendPlan(ctx, p)
	if err != nil {
		return Effect{}, err
	}

	// Another change may have been ordered between the check and the request.
	if e.Waiting != nil {
		err = adm.withdrawIfOvertaken(ctx, p.premise, e.Waiting.ID)
	} else {
		err = adm.reportOverwritten(ctx, p.premise, acts)
	}
	if err != nil {
		return Effect{}, err
	}
	return e, nil
}

// withdrawIfOvertaken withdraws a new proposal unless its premise is known to hold.
func (adm *admin) withdrawIfOvertaken(ctx context.Context, m *premise, id ProposalID) error {
	cause := adm.checkPremise(ctx, m)
	if cause == nil {
		return nil
	}

	// The cluster rejects the withdrawal only if the proposal is closed already.
	_, err := adm.sendPlan(ctx, PlanWithdrawal(id))
	if err != nil && !errors.As(err, new(*RejectedError)) {
		return fmt.Errorf("%w\nits proposal may still be open: run \"pbft withdraw %s\"", cause, id)
	}
	return cause
}

// reportOverwritten returns an error if the acts after the given one show that an update, which took effect at once,
// has replaced other values than its premise. The trail may be unreadable, as it is to a caller that has just replaced
// its own key. That is no error, since the update has succeeded.
func (adm *admin) reportOverwritten(ctx context.Context, m *premise, after uint64) error {
	var overwritten error
	for act, err := range adm.audit(ctx, after) {
		// An act without a batch predates the trail, and its earlier values are unknown.
		if err != nil || act.Batch == 0 || act.Client != m.client || act.By != publicKey(adm.o.Signer) {
			continue
		}

		replaced, set := m.valuesIn(act)
		switch {
		case !maps.Equal(set, m.after):
		case m.allows(replaced):
			overwritten = nil
		default:
			overwritten = fmt.Errorf("the update has taken effect, but it has undone another change that was made to %s "+
				"at the same moment; see act %d in \"pbft audit\", and repeat the change before it", m.subject, act.Serial)
		}
	}
	return overwritten
}

// valuesIn returns the values that the premise concerns, before and after an act.
func (m *premise) valuesIn(act Act) (before, after auditedValues) {
	changes := make(map[string]ActChange)
	for _, c := range act.Changes {
		changes[c.Name] = c
	}

	before = auditedValues{}
	after = auditedValues{}
	for name := range m.before {
		before[name] = changes[name].Before
		after[name] = changes[name].After
	}
	return before, after
}

// countActs returns a length that the audit trail has reached, or 0 if the replicas do not say.
func (adm *admin) countActs(ctx context.Context) uint64 {
	// Asking for the acts beyond the end brings only each replica's total.
	t := &trailReader{after: math.MaxUint64, totals: make(map[int]uint64)}
	if _, err := adm.askActs(ctx, t, false); err != nil {
		return 0
	}
	v, err := adm.cluster.votersView()
	if err != nil {
		return 0
	}

	n, _ := v.Voters().Reached(func(replica int) (uint64, bool) {
		total, ok := t.totals[replica]
		return total, ok
	})
	return n
}
