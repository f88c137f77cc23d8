package pbftclient

import (
	"context"
	"fmt"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// raisedBytes returns the bytes that a space would use once its timers are fully charged, or 0 if that adds nothing.
func raisedBytes(s *pbftv1.Space) uint64 {
	if s.GetUnchargedBytes() == 0 {
		return 0
	}
	return s.GetUsedBytes() + s.GetUnchargedBytes()
}

// chargeWarnings names the spaces that a change would fill by raising the rules to a version that charges them for the
// index of timers, and warns if it would fill the whole state. That is no reason to refuse it, because a writer could
// otherwise block the upgrade.
func (m *members) chargeWarnings(ctx context.Context, next *config.Config) (lines []string) {
	passes := func(version uint64) bool { return m.Config.RulesVersion < version && version <= next.RulesVersion }

	// An application of another name may be the built-in kv too, so only the replicas know which timers are concerned.
	hasSpaces := m.Config.RulesVersion >= rules.SpacesSince
	if !hasSpaces || (!passes(rules.KVChargedExpirySince) && !passes(rules.ChargedSpacesSince)) {
		return nil
	}

	cause := "keys that expire will count for more"
	if rules.RunsPrograms(m.Config.StateMachine, m.Config.RulesVersion) {
		cause = "timers will count for more"
	}

	list, err := askSpaces(ctx, m.view, "")
	if err != nil {
		return []string{"warning: a space or the state may become full, because " + cause +
			"; the replicas have not confirmed how full they are"}
	}

	for i, space := range list.spaces {
		if list.raised[i] >= max(space.Quota, 1) {
			lines = append(lines, fmt.Sprintf("warning: the space %s will be full, because %s: it will use %d bytes of its "+
				"quota of %d, and can then delete and renew keys, but add none; raise its quota first",
				quoteName(space.Prefix), cause, list.raised[i], space.Quota))
		}
	}
	if list.raisedState >= next.MaxStateBytes {
		lines = append(lines, fmt.Sprintf("warning: the whole state will be full, because %s: it will use %d bytes of %d, "+
			"and all clients can then delete and renew keys, but add none; raise max_state_bytes too",
			cause, list.raisedState, next.MaxStateBytes))
	}
	return lines
}
