package pbftclient

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file describes what concerns the clients that an organisation manages without votes.

// deskOf returns the organisation whose help desk a holder of RightAdmin is if it belongs to owner, or "". A help desk
// adds only names with its organisation's ending, and takes their client ids from that one's share.
func deskOf(owner string, owners rules.Owners, version uint64) string {
	if version < rules.OwnClientsSince || !owners.Has(owner) {
		return ""
	}
	return owner
}

// describeBar says what a grant or a revocation does to a bar. byVote is unset if the name's organisation acts alone.
func describeBar(g *Grant, now GrantInfo, byVote bool) []string {
	switch {
	case g.Rights == 0 && now.Own && byVote:
		return []string{"bar the name, so that its organisation needs a vote to grant it again"}
	case g.Rights != 0 && now.Barred:
		return []string{"lift the bar that a vote has put on the name, so that its organisation manages it alone again"}
	}
	return nil
}

// abandonedClients returns a test for the clients that an administrator whom a change removes could grant alone, and
// that stay. It returns nil if there can be none. leaves is the organisation whose clients the change revokes, if any.
func abandonedClients(from, to *config.Config, leaves string) func(GrantInfo) bool {
	var organisations []string
	for _, key := range rules.Without(from.Admins, to.Admins) {
		if name := founding.Owners(from)[key]; name != "" && name != leaves {
			organisations = append(organisations, name)
		}
	}

	if from.RulesVersion < rules.OwnClientsSince || len(organisations) == 0 {
		return nil
	}
	return func(g GrantInfo) bool { return g.Own && slices.Contains(organisations, g.Organisation) }
}

// raisesToOwnClients reports whether a change raises the rules to the version with own clients, or beyond it.
func raisesToOwnClients(from, to *config.Config) bool {
	return from.RulesVersion < rules.OwnClientsSince && to.RulesVersion >= rules.OwnClientsSince
}

// describeRaise says what changes if a change raises the rules to version 10.
func describeRaise(grants grantSource, from, to *config.Config) []string {
	if !raisesToOwnClients(from, to) {
		return nil
	}

	lines := []string{
		"charge each revoked client only for the client ids that it has used",
		"keep the rights of all clients, and create no spaces",
	}
	switch to.StateMachine {
	case "kv":
		lines = append(lines, "let a counter, such as that of a lock, start from the floor that a restore sets")
	case "program":
		lines = append(lines, "record each write of the program in the history, with its author")
	}

	owners := founding.Owners(founding.Final(to))
	if len(owners) == 0 {
		return lines
	}

	share := rules.ShareOfIDs(to.MaxClients, len(owners.Names()))
	lines = append(lines,
		fmt.Sprintf("let each organisation's administrators grant, rekey and revoke new clients whose names end in its own, "+
			"such as erp@%s, with any rights and without a vote, within a share of %d client ids", owners.Names()[0], share),
		fmt.Sprintf("leave the existing names under their present rules, within a common share of %d client ids", share))
	if to.StateMachine == "program" {
		lines = append(lines, "warning: check that the program does not take every caller for one that a quorum has approved")
	}
	return append(lines, describeRaisedClients(grants, owners, share)...)
}

// describeRaisedClients says what the raise means for the existing clients of a cluster with organisations.
func describeRaisedClients(grants grantSource, owners rules.Owners, share int) (lines []string) {
	all, err := grants()
	if err != nil {
		return []string{unconfirmedClients}
	}

	used := 0
	for _, g := range all {
		if g.Rights == 0 {
			g.IDs = 1 // The list does not say how many it has used.
		}
		used += int(g.IDs)
	}
	if used >= share {
		lines = append(lines, fmt.Sprintf("warning: the existing names have at least %d client ids, which fills the common "+
			"share; they keep them, but none can be added until you lower some --ids or raise max_clients", used))
	}

	isDesk := func(g GrantInfo) bool { return g.Rights&RightAdmin != 0 && owners.Has(g.Organisation) }
	return append(lines, listClients("warning: these help desks will keep the names that they manage, but add only names "+
		"with their organisation's ending, and can change all of those", all, isDesk)...)
}
