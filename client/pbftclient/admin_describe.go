package pbftclient

import (
	"fmt"
	"strconv"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file describes proposals in words. Administrators base their decisions on these descriptions, and the author of
// a proposal may be hostile, so a description must mention everything that the proposal would change.

// unknownGrant is added to the description of a grant if the name's current grant could not be determined.
const unknownGrant = "replace the name's current grant, if it has one: the replicas have not confirmed that"

// describeGrant describes a grant or a revocation. The argument now is the name's current grant, or zero if it has
// none. desks is the organisation whose help desk the name would be with RightAdmin, if any.
func describeGrant(grant *Grant, now GrantInfo, desks string) []string {
	key := crypto.FormatPublicKey(grant.Key[:])
	lines := []string{"revoke all rights of " + quoteName(grant.Name)}
	if grant.Rights != 0 {
		lines[0] = fmt.Sprintf("grant %s the rights %s and %d client ids, with the key %s",
			quoteName(grant.Name), grant.Rights, grant.IDs, key)
	}

	if grant.Rights&RightAdmin != 0 {
		lines = append(lines, describeHolder(grant, now, desks)...)
	}

	switch {
	case now.Name == "" || grant.Rights == 0:
	case now.Key == "":
		lines = append(lines, "reuse a name that was revoked: the holder of the key could act as that client")
	case now.Key != key:
		lines = append(lines, fmt.Sprintf("replace the name's current key %s: the holder of the new one could act as that "+
			"client", now.Key))
	}

	switch {
	case now.Rights == 0 || grant.Rights == 0:
	case now.Rights == grant.Rights && now.IDs == grant.IDs:
		lines = append(lines, "keep its current rights and number of client ids")
	default:
		lines = append(lines, fmt.Sprintf("replace its current rights %s and %d client ids", now.Rights, now.IDs))
	}

	if now.Manager != "" {
		lines = append(lines, "take the name away from "+quoteName(now.Manager)+", which has managed it so far")
	}
	return lines
}

// describeHolder describes what a grant of RightAdmin allows. The arguments are those of describeGrant.
func describeHolder(grant *Grant, now GrantInfo, desks string) []string {
	// The grant outlasts the present quorum, so both cases matter.
	lines := []string{"while admin_quorum is 1, let it " + founding.HolderPower, fmt.Sprintf("with a higher "+
		"quorum, let it grant all rights but admin to new names, with up to %d further client ids", grant.IDs)}
	if desks != "" {
		lines[1] = "let it grant all rights but admin to the names that " + desks + " manages itself, and revoke them"
	}
	if desks != "" && (now.Own || (now.Name == "" && rules.EndingOf(grant.Name) == desks)) {
		lines = lines[1:]
	}

	if now.Name != "" {
		lines = append(lines, "let it act as any client that this name has granted before")
	}
	return lines
}

// quoteName quotes a client's name. A name that is not ASCII could imitate another, so it is also shown with escapes.
func quoteName(name string) string {
	quoted := strconv.Quote(name)
	if ascii := strconv.QuoteToASCII(name); quoted != ascii {
		return quoted + " (" + ascii + ")"
	}
	return quoted
}

// describeChange describes the differences between two configurations. If from is nil, it lists every shared value of
// the new configuration.
func describeChange(from, to *config.Config) []string {
	if from == nil {
		lines := []string{"replace a configuration that is no longer known with this one:"}
		for _, v := range to.Shared() {
			lines = append(lines, "  "+v.Name+" "+v.Value)
		}
		return lines
	}

	lines := founding.Difference(from, to)
	if len(lines) == 0 {
		return []string{"keep the configuration as it is"}
	}
	return lines
}
