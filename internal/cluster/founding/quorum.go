package founding

import (
	"cmp"
	"fmt"

	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A file or settings without admin_quorum mean 1, and their digests depend on that. The functions in this file see to
// it that several administrators get that quorum only if somebody asks for it.

// AnyOneDecides reports whether a configuration has several administrators, each of whom can change everything alone.
func AnyOneDecides(c *config.Config) bool {
	return rules.CountAdmins(c.Admins) > 1 && c.AdminQuorum <= 1
}

// SpreadsPower reports whether a change keeps a quorum of 1, and adds to the number of administrators who have it.
func SpreadsPower(from, to *config.Config) bool {
	return from.AdminQuorum <= 1 && AnyOneDecides(to) && rules.CountAdmins(to.Admins) > rules.CountAdmins(from.Admins)
}

// ChooseQuorum completes a change that does not name admin_quorum. If it would spread a power that one administrator
// can use alone, the administrators get a quorum instead.
func ChooseQuorum(from, to *config.Config) error {
	if !SpreadsPower(from, to) {
		return nil
	}

	// A second key is usually meant to replace the first. If both were needed, a mistake in it would lock everybody out.
	quorum := FitQuorum(from, to.Admins)
	if n := rules.CountAdmins(to.Admins); quorum == n {
		return fmt.Errorf("%d administrators need an admin_quorum, so set that too: with admin_quorum=%[1]d, every change "+
			"needs all their keys, and with admin_quorum=1, each of them can change everything alone", n)
	}
	return to.SetAgreed(rules.AdminQuorumName, fmt.Sprint(quorum))
}

// checkQuorum returns an error if a cluster must not be founded from a configuration, because that lists several
// administrators, and does not say how many of them must approve a change.
func checkQuorum(c *config.Config) error {
	if !IsFirstFile(c) || !AnyOneDecides(c) || !c.Omits(rules.AdminQuorumName) {
		return nil
	}
	return fmt.Errorf("%s lists %d administrators but no %s, so each of them could remove all the others. If the cluster "+
		"has never run, add the line \"%[3]s: %d\" to the file of every replica, and restart them. "+
		"If it has run, leave the file as it is",
		cmp.Or(c.File, "the configuration"), rules.CountAdmins(c.Admins), rules.AdminQuorumName, FitQuorum(c, c.Admins))
}
