package founding

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// Owners returns the organisations of a configuration's current replicas and administrators.
func Owners(c *config.Config) rules.Owners { return rules.OwnersOf(config.EncodeValues(c.Agreed())) }

// OfOneParty reports whether a cluster is evidently run by a single party, which needs no Warnings.
func OfOneParty(c *config.Config) bool {
	return rules.CountAdmins(c.Admins) <= 1 && c.Organisations == ""
}

type warnings []string

func (w *warnings) add(applies bool, format string, args ...any) {
	if applies {
		*w = append(*w, fmt.Sprintf(format, args...))
	}
}

// MixedAddresses is the warning for a configuration of which MixesAddresses holds.
const MixedAddresses = "some replicas have a loopback address, at which the others cannot reach them; " +
	"give them all addresses that work between hosts (see \"From one machine to several\" in docs/members.md)"

// MixesAddresses reports whether some replicas have a loopback address, while others do not.
func MixesAddresses(c *config.Config) bool {
	local := slices.ContainsFunc(c.Nodes, func(n config.Node) bool { return !n.Removed && config.IsLoopback(n.Host) })
	remote := slices.ContainsFunc(c.Nodes, func(n config.Node) bool { return !n.Removed && !config.IsLoopback(n.Host) })
	return local && remote
}

// Warnings lists whatever gives some party more power than a founder should have, or makes an address unusable.
func Warnings(c *config.Config) []string {
	if !c.Signed() {
		return []string{"clients need no keys in this cluster, so anybody can submit and read"}
	}
	var w warnings
	n := c.NumReplicas()
	admins := rules.CountAdmins(c.Admins)
	approvals := max(c.AdminQuorum, 1)
	quorum := protocol.Quorum(max(n, admins))
	w.add(admins < len(c.Admins), "admins lists a key twice, but each key has only one vote")
	w.add(admins != n, "there are %d administrators for %d replicas, so the organisations do not have one each", admins, n)
	w.add(approvals < quorum, "admin_quorum is %d, so fewer administrators than a quorum of %d can "+
		"replace all the others", approvals, quorum)
	w.add(approvals > admins-c.F(), "admin_quorum is %d of %d, so the faulty organisations that the cluster "+
		"tolerates can block every change", approvals, admins)
	w.add(MixesAddresses(c), MixedAddresses)
	for i, n := range c.Nodes {
		first := slices.IndexFunc(c.Nodes, func(other config.Node) bool { return other.Host == n.Host })
		w.add(first < i && !n.Removed && !config.IsLoopback(n.Host),
			"replicas %d and %d both name the host %s, so cluster.crt cannot tell them apart", first, i, n.Host)
		w.add(slices.Contains(c.Admins, n.Key), "the key of replica %d is also an administrator's, so whoever "+
			"controls its host can approve changes", i)
	}
	if owners := Owners(c); len(owners) > 0 {
		w.checkShares(c, owners)
	}
	return w
}

// checkShares counts by organisation, because all the keys of one organisation are faulty together.
func (w *warnings) checkShares(c *config.Config, owners rules.Owners) {
	replicas := map[string]int{}
	admins := map[string]int{}
	names := owners.Names()
	for i, n := range c.Nodes {
		replicas[owners[strconv.Itoa(i)]]++
		w.add(!n.Removed && owners[strconv.Itoa(i)] == "", "replica %d belongs to no organisation", i)
	}
	for _, key := range slices.Compact(slices.Sorted(slices.Values(c.Admins))) {
		admins[owners[key]]++
		w.add(owners[key] == "", "the administrator %s belongs to no organisation", key)
	}
	for _, name := range names {
		w.add(replicas[name] != 1 || admins[name] != 1, "%s holds %d of the replicas (%d may be faulty) and %d of the "+
			"administrators, rather than one of each", name, replicas[name], c.F(), admins[name])
	}
	slices.SortStableFunc(names, func(a, b string) int { return admins[b] - admins[a] })
	largest := names[:min(c.F(), len(names))]
	votes := 0
	for _, name := range largest {
		votes += admins[name]
	}
	const alone = "admin_quorum is %d, so %s can %s any change without the other organisations"
	quorum := max(c.AdminQuorum, 1)
	who := strings.Join(largest, " and ")
	w.add(votes >= quorum, alone, quorum, who, "make")
	w.add(votes > c.F() && rules.CountAdmins(c.Admins)-votes < quorum, alone, quorum, who, "block")
}
