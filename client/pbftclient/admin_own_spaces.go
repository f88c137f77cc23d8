package pbftclient

import (
	"context"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/protocol/tenancy"
	"github.com/pbft-go/pbft/server/statemachine"
)

// This file concerns the spaces whose writers are organisations.

const errNoOwnSpaces = `own_spaces needs "pbft member set rules_version=10" first, in a change of its own`

// under returns a space as the given version of the rules reads it.
func (s *Space) under(version uint64) statemachine.Space {
	return tenancy.SpaceOf((*request.Space)(s), version)
}

// checkEndings refuses a writer such as @north under rules that would take it for the name of one client, unless there
// is such a client.
func (m *members) checkEndings(ctx context.Context, s *request.Space) error {
	if m.Config.RulesVersion >= rules.OwnSpacesSince {
		return nil
	}

	grants := grantsOf(ctx, m.view)
	for _, writer := range s.Writers {
		if tenancy.EndingOf(writer) == "" {
			continue
		}

		all, err := grants()
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(all, func(g GrantInfo) bool { return g.Name == writer }) {
			return &RejectedError{fmt.Sprintf("the writer %s needs rules_version %d, but the cluster has %d: list the "+
				"clients by name, or raise it as docs/upgrade.md describes", quoteName(writer), rules.OwnSpacesSince,
				m.Config.RulesVersion)}
		}
	}
	return nil
}

// describeOwnSpaces says what a change of the organisations would do to the spaces.
func (m *members) describeOwnSpaces(ctx context.Context, from, to *config.Config) (lines []string) {
	if from.RulesVersion < rules.OwnSpacesSince || from.Organisations == to.Organisations {
		return nil
	}

	// An organisation can keep the replicas from agreeing on the grants, so this must not prevent the change.
	listed, err := askSpaces(ctx, m.view, "")
	var grants []GrantInfo
	if err == nil && len(listed.spaces) > 0 {
		grants, err = askGrants(ctx, m.view)
	}
	if err != nil {
		return []string{"warning: the replicas have not confirmed the spaces and their writers, which follow the " +
			"organisations"}
	}

	granted := tenancy.Granted{}
	for _, g := range grants {
		granted.Add(g.Name, g.Organisation)
	}
	var old statemachine.Spaces
	for _, s := range listed.spaces {
		old = append(old, s.under(from.RulesVersion))
	}

	// Only the replicas remember who had which name before the settings omitted them all.
	hasEndings := func(s statemachine.Space) bool { return len(s.Endings) > 0 }
	if from.Organisations == "" && slices.ContainsFunc(old, hasEndings) {
		return []string{"let the spaces follow the keys of the organisations that they list"}
	}

	change := tenancy.NewChange(config.EncodeValues(from.Agreed()), config.EncodeValues(to.Agreed()), granted)
	list, err := change.Apply(old)
	for _, s := range list {
		lines = append(lines, describeFollowed(old, s, to.OwnSpaces)...)
	}

	joins := len(founding.Owners(to).Names()) > len(founding.Owners(from).Names())
	switch {
	case err != nil:
		lines = append(lines, "warning: this cannot take effect: "+err.Error())
	case len(old) == 0 && to.OwnSpaces > 0 && joins:
		lines = append(lines, "create no space, because the cluster has none, and a first one would make all other keys "+
			"read-only")
	}
	return lines
}

// describeFollowed describes a space if it is new, or has other writers than in old. usual is the value of own_spaces.
func describeFollowed(old statemachine.Spaces, s statemachine.Space, usual int) []string {
	name := quoteName(s.Prefix)
	next := (*Space)(tenancy.OpOf(s))

	switch i, exists := tenancy.Search(old, s.Prefix); {
	case !exists:
		lines := []string{"create the space " + name + " with " + next.describe() + ", over any keys that are already there"}
		if s.Quota < usual {
			lines = append(lines, fmt.Sprintf("warning: the other quotas leave the space %s only %d of the usual %d bytes; "+
				"lower them or raise max_state_bytes, either now or before a vote raises its quota", name, s.Quota, usual))
		}
		return lines
	case slices.Equal(old[i].Endings, s.Endings):
		return nil
	case len(s.Writers)+len(s.Endings) == 0:
		return []string{"make the space " + name + " read-only, but keep its keys and its quota"}
	}
	return []string{fmt.Sprintf("give the space %s the writers %+q", name, next.Writers)}
}
