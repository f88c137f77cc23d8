package rules

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// TestTheLimitsAreThoseOfTheProtocol fails if one of the protocol's limits that appear in the settings changes. Such
// a change needs a new version of the rules.
func TestTheLimitsAreThoseOfTheProtocol(t *testing.T) {
	frozen := [...]int{maxReplicas, freshDigests, maxGroup, maxGroupBytes}
	current := [...]int{protocol.MaxReplicas, protocol.M, request.MaxGroup, request.MaxGroupBytes}
	if frozen != current {
		t.Errorf("the rules assume the limits %v, but the protocol has %v", frozen, current)
	}
}
