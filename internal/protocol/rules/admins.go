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

// Without returns the keys in admins that are not in others.
func Without(admins, others []string) []string {
	return slices.DeleteFunc(slices.Clone(admins), func(key string) bool { return slices.Contains(others, key) })
}

// The limits on proposals in version 1. They apply to each administrator separately.
const (
	// ProposalLifetime is how long a proposal can be approved, in agreed time.
	ProposalLifetime = 7 * 24 * time.Hour

	// ProposalMemory is the longest time for which a proposal that has not taken effect is remembered.
	ProposalMemory = 30 * 24 * time.Hour

	// MaxProposals and MaxProposalBytes limit the number and total size of one author's proposals that have not taken
	// effect. Proposals that are no longer open are dropped to make room for new ones.
	MaxProposals     = 32
	MaxProposalBytes = 64 * kib
)

const (
	// MaxRecordBytes limits the size of the record of proposals that have taken effect. The oldest are dropped first.
	MaxRecordBytes = mib

	// MaxManagedNames limits the total number of names managed by holders of the admin right, so that the list of names
	// always fits into one piece of a state transfer.
	MaxManagedNames = 1 << 18

	// HolderIDs is the number of client ids that a holder of the admin right may use to send its grants.
	HolderIDs = 2
)

// AdminIDsEach returns how many client ids each of n administrators may have while admin_quorum is above 1. The
// number is the same for up to 7 administrators, so that removing one of them does not require more room in the
// client table.
func AdminIDsEach(n int) int { return min(128, (adminIDs-maxAdmins)/max(n, 1)) }

// WaitingFor reports whether result says that a proposal needs more approvals. If so, it returns the proposal's id
// and the numbers of approvals that it has and needs.
func WaitingFor(result string) (id string, approvals, needed int, ok bool) {
	_, err := fmt.Sscanf(result, refused.With(string(Waiting)), &id, &approvals, &needed)
	return id, approvals, needed, err == nil
}

// Canonical puts the values of valid version 1 settings into canonical order, and returns any other settings
// unchanged. Clients compute the digest of an epoch from the values in the order in which they appear, so a change
// that merely shuffled them would lock out all clients.
func Canonical(settings []byte) []byte {
	values, err := decode(settings)
	if err != nil || !hasVersions(values) {
		return settings
	}
	s, err := readVersioned(values, false)
	if err != nil {
		return settings
	}
	return s.encode()
}

func (s *Settings) encode() []byte {
	all := append(s.Agreed(), s.Addresses()...)
	b := crypto.AppendU32(nil, uint32(len(all)))
	for _, v := range all {
		b = crypto.AppendString(crypto.AppendString(b, v.Name), v.Value)
	}
	return b
}
