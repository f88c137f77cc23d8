package pbftclient

import (
	"context"
	"fmt"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// raisedBytes returns the bytes that a space would use once its expiring keys are charged, or 0 if that adds nothing.
func raisedBytes(s *pbftv1.Space) uint64 {
	if s.GetUnchargedBytes() == 0 {
		return 0
	}
	return s.GetUsedBytes() + s.GetUnchargedBytes()
}

// chargeWarnings names the spaces that a change would fill by raising the rules to a version that charges the expiring
// keys of kv, and warns if it would fill the whole state. That is no reason to refuse it, because a writer could
// otherwise block the upgrade.
func (m *members) chargeWarnings(ctx context.Context, next *config.Config) (lines []string) {
	now := m.Config.RulesVersion
	hasUnchargedKeys := m.Config.StateMachine == "kv" && now >= rules.KVAtomicSince && now < rules.KVChargedExpirySince
	if !hasUnchargedKeys || next.RulesVersion < rules.KVChargedExpirySince {
		return nil
	}

	list, err := askSpaces(ctx, m.view, "")
	if err != nil {
		return []string{"warning: keys that expire will count for more, which may fill a space or the state; " +
			"the replicas have not confirmed how full those are"}
	}

	for i, space := range list.spaces {
		if list.raised[i] >= max(space.Quota, 1) {
			lines = append(lines, fmt.Sprintf("warning: the space %s will be full, because keys that expire will count for "+
				"more: it will use %d bytes of its quota of %d, and can then delete and renew keys, but add none; "+
				"raise its quota first", quoteName(space.Prefix), list.raised[i], space.Quota))
		}
	}
	if list.raisedState >= next.MaxStateBytes {
		lines = append(lines, fmt.Sprintf("warning: the whole state will be full, because keys that expire will count for "+
			"more: it will use %d bytes of %d, and all clients can then delete and renew keys, but add none; "+
			"raise max_state_bytes too", list.raisedState, next.MaxStateBytes))
	}
	return lines
}
