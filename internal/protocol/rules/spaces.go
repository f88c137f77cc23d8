package rules

import (
	"math"

	"github.com/pbft-go/pbft/internal/protocol/rules/v0"
)

// This file holds the rules for spaces. Its numbers and texts must never change.

const (
	// SpacesSince is the first version of the rules that has spaces, and that rations the room in a bucket.
	SpacesSince = 3
	// MaxSpaces is the maximum number of spaces.
	MaxSpaces = 256
)

// The results of operations that concern spaces.
const (
	SpaceSet       Text = "space set"
	SpaceRemoved   Text = "space removed"
	NoSpacesYet    Text = "spaces need rules_version 3, but the cluster has %d: raise it as docs/upgrade.md describes"
	NoSuchSpace    Text = "there is no space with the prefix %q"
	SpacesOverlap  Text = "the prefix %q overlaps the space %q: no prefix may begin with another"
	TooManySpaces  Text = "a cluster may have at most %d spaces: remove one first"
	QuotasTooLarge Text = "the quotas would add up to %d bytes, but a max_state_bytes of %d leaves room for %d: " +
		"lower a quota, or choose a higher max_state_bytes"
	WriterReserved Text = "%q is listed as a writer of the space %q, so only the administrators may make this grant or " +
		"revocation"
	ManagerReserved Text = "%q manages a writer of the space %q, so only the administrators may make this grant"
)

// CheckQuotas returns an error if a state of limit bytes cannot honour quotas with the given sum.
func CheckQuotas(sum, limit int, settings []byte) error {
	room := QuotaRoom(ValuesOf(settings)["state_machine"], limit)
	if limit > 0 && sum > room {
		return QuotasTooLarge.Err(sum, limit, room)
	}
	return nil
}

// ParseQuota parses a positive size, written as in the configuration.
func ParseQuota(text string) (int, bool) {
	n, err := v0.ParseSize(text)
	return int(n), err == nil && n > 0 && n <= math.MaxInt
}
