package rules

import (
	"fmt"
	"slices"
	"time"

	"github.com/pbft-go/pbft/crypto"
)

// AdminQuorumName is the name of the setting that says how many administrators must approve a change.
const AdminQuorumName = "admin_quorum"

// CountAdmins returns the number of distinct keys in a list of administrators. The list may
// repeat a key, which still has only one vote.
func CountAdmins(admins []string) int {
	return len(slices.Compact(slices.Sorted(slices.Values(admins))))
}

// The limits on proposals in version 1. Each administrator has them to itself.
const (
	// ProposalLifetime is how long a proposal can be approved, in agreed time.
	ProposalLifetime = 7 * 24 * time.Hour

	// ProposalMemory is how long a proposal that has not taken effect is listed, at most.
	ProposalMemory = 30 * 24 * time.Hour

	// MaxProposals and MaxProposalBytes bound the proposals of one author that have not taken effect.
	// Those that are no longer open make room for new ones.
	MaxProposals     = 32
	MaxProposalBytes = 64 * kib
)

const (
	// MaxRecordBytes bounds the record of the proposals that have taken effect. The oldest are dropped.
	MaxRecordBytes = mib

	// MaxManagedNames bounds the names that holders of the right admin manage together, so that the
	// list of them always fits into one piece of a state transfer.
	MaxManagedNames = 1 << 18

	// HolderIDs is the number of client ids under which a holder of the right admin sends its grants.
	HolderIDs = 2
)

// AdminIDsEach returns how many client ids each of n administrators may have while admin_quorum is
// above 1. It is constant for up to 7 of them, so that removing one needs no room in the client table.
func AdminIDsEach(n int) int { return min(128, (adminIDs-maxAdmins)/max(n, 1)) }

// WaitingFor reports whether a result is that of a proposal which needs more approvals, and returns
// the id and the numbers in it.
func WaitingFor(result string) (id string, approvals, needed int, ok bool) {
	_, err := fmt.Sscanf(result, refused.With(string(Waiting)), &id, &approvals, &needed)
	return id, approvals, needed, err == nil
}

// Canonical returns valid settings of version 1 with their values in canonical order, and any other
// settings as they are. Clients compute the digest of an epoch from the values in the order in which
// they find them, so a change that merely shuffled them would lock all clients out.
func Canonical(settings []byte) []byte {
	values, err := decode(settings)
	if err != nil || !hasVersions(values) {
		return settings
	}
	s, err := readVersion1(values, false)
	if err != nil {
		return settings
	}
	all := append(s.Agreed(), s.Addresses()...)
	b := crypto.AppendU32(nil, uint32(len(all)))
	for _, v := range all {
		b = crypto.AppendString(crypto.AppendString(b, v.Name), v.Value)
	}
	return b
}
