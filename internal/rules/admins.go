package rules

import "slices"

// AdminQuorumName is the name of the setting that says how many administrators must approve a change.
const AdminQuorumName = "admin_quorum"

// CountAdmins returns the number of distinct keys in a list of administrators. The list may
// repeat a key, which still has only one vote.
func CountAdmins(admins []string) int {
	return len(slices.Compact(slices.Sorted(slices.Values(admins))))
}
