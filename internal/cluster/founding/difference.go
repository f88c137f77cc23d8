package founding

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// HolderPower says what a holder of the admin right may do while admin_quorum is 1.
const HolderPower = "give any name a new key and any rights, and so act as that client, unless a space protects it"

// Difference describes every difference between the shared values of two configurations, one to a line. The Warnings
// about the new configuration follow, in lines that begin with "warning: ". Replicas that are to leave in later epochs
// count as removed.
func Difference(from, first *config.Config) []string {
	to := Final(first)
	was := Owners(from)
	is := Owners(to)
	lines := slices.Concat(describeOwners(from, to, was, is), describeNodes(from.Nodes, to.Nodes, was, is),
		describeAdmins(from.Admins, to.Admins, was, is), describeValues(from, to))
	for _, i := range Owners(first).Leavers() {
		lines = append(lines, "let "+was.Replica(i)+" leave in a later epoch, without further approval")
		if n := first.Nodes[i]; i >= len(from.Nodes) || n != from.Nodes[i] {
			lines = append(lines, fmt.Sprintf("until then, move it to %s (peer port %d)", n.Addr(), n.PeerPort))
		}
	}
	if OfOneParty(from) && OfOneParty(to) {
		// The balance of power does not concern a single party, but its replicas must still reach each other.
		if MixesAddresses(to) {
			lines = append(lines, "warning: "+MixedAddresses)
		}
		return lines
	}
	if len(was) == 0 && len(is) > 0 {
		lines = append(lines, "warning: once organisations have names, clients of earlier releases can no longer show "+
			"the status, take backups or administer the cluster, so upgrade them first (docs/upgrade.md)")
	}
	if err := CheckHandovers(from, to); err != nil {
		lines = append(lines, "warning: "+err.Error())
	}
	lines = append(lines, mergerWarnings(from, to)...)
	for _, warning := range Warnings(to) {
		lines = append(lines, "warning: "+warning)
	}
	for _, name := range slices.DeleteFunc(is.Names(), was.Has) { // The rules compare only the names that coexist.
		if err := rules.CheckNames(append(was.Names(), name)...); err != nil {
			lines = append(lines, "warning: "+err.Error())
		}
	}
	return lines
}

// describeOwners describes the organisations that come and go, and the members and clients that change hands.
func describeOwners(from, to *config.Config, was, is rules.Owners) (lines []string) {
	for _, name := range slices.DeleteFunc(was.Names(), is.Has) {
		lines = append(lines, "remove the organisation "+name)
	}
	for _, name := range slices.DeleteFunc(is.Names(), was.Has) {
		lines = append(lines, "add the organisation "+name)
	}
	renamed := Renamed(from, to)
	for _, name := range was.Names() {
		if renamed[name] != "" {
			lines = append(lines, fmt.Sprintf("move the clients of %s to %s", name, renamed[name]))
		}
	}
	describe := func(stays bool, kind, member string) {
		if stays && was[member] != is[member] {
			lines = append(lines, fmt.Sprintf("assign %s %s to %s", kind, was.Label(member),
				cmp.Or(is[member], "no organisation")))
		}
	}
	for i, n := range to.Nodes {
		describe(!n.Removed && i < len(from.Nodes) && !from.Nodes[i].Removed, "replica", strconv.Itoa(i))
	}
	for _, key := range to.Admins {
		describe(slices.Contains(from.Admins, key), "the administrator", key)
	}
	return lines
}

func describeNodes(from, to []config.Node, was, is rules.Owners) (lines []string) {
	where := func(n config.Node) string { return fmt.Sprintf("%s (peer port %d)", n.Addr(), n.PeerPort) }
	dropped := slices.Repeat([]config.Node{{Removed: true}}, max(len(from)-len(to), 0)) // A seal may shorten the list.
	for i, n := range slices.Concat(to, dropped) {
		old := config.Node{Removed: true}
		if i < len(from) {
			old = from[i]
		}
		var line string
		switch {
		case i >= len(from) && n.Removed:
			line = fmt.Sprintf("add an empty slot with index %d", i)
		case i >= len(to) && old.Removed:
			line = fmt.Sprintf("drop the empty slot with index %d", i)
		case n == old:
			continue
		case n.Removed:
			line = fmt.Sprintf("remove %s at %s, which has the key %s", was.Replica(i), old.Addr(), old.Key)
		case old.Removed:
			line = fmt.Sprintf("add %s at %s, with the key %s", is.Replica(i), where(n), n.Key)
		case n.Key == old.Key:
			line = fmt.Sprintf("move %s from %s to %s", was.Replica(i), where(old), where(n))
		case where(n) == where(old):
			line = fmt.Sprintf("give %s at %s the key %s in place of %s", was.Replica(i), n.Addr(),
				cmp.Or(n.Key, "(none)"), cmp.Or(old.Key, "(none)"))
		default:
			line = fmt.Sprintf("replace %s at %s with one at %s, which has the key %s",
				was.Replica(i), old.Addr(), where(n), n.Key)
		}
		lines = append(lines, line)
	}
	return lines
}

func describeAdmins(from, to []string, was, is rules.Owners) (lines []string) {
	for _, key := range rules.Without(from, to) {
		lines = append(lines, "remove the administrator "+was.Label(key))
	}
	for _, key := range rules.Without(to, from) {
		lines = append(lines, "add the administrator "+is.Label(key))
	}
	switch {
	case len(to) > rules.CountAdmins(to) && !slices.Equal(from, to):
		lines = append(lines, fmt.Sprintf("list %d distinct administrators in %d entries", rules.CountAdmins(to), len(to)))
	case len(lines) == 0 && !slices.Equal(from, to):
		lines = append(lines, "list the same administrators differently")
	}
	return lines
}

// describeValues describes every agreed value that the other functions do not.
func describeValues(from, to *config.Config) (lines []string) {
	values := func(c *config.Config) (names []string, byName map[string]string) {
		byName = rules.Omitted()
		for _, v := range c.Agreed() {
			if v.Name != "replicas" && v.Name != rules.OrganisationsName && !strings.Contains(v.Name, "[") {
				names = append(names, v.Name)
				byName[v.Name] = v.Value
			}
		}
		return names, byName
	}
	oldNames, old := values(from)
	newNames, next := values(to)
	for _, name := range slices.Compact(slices.Sorted(slices.Values(append(oldNames, newNames...)))) {
		if old[name] == next[name] {
			continue
		}
		line := fmt.Sprintf("change %s from %s to %s", name, cmp.Or(old[name], "0"), cmp.Or(next[name], "0"))
		if name == rules.AdminQuorumName && to.AdminQuorum == 1 {
			line += ", so that any one administrator can change everything, and any holder of the admin right can " +
				HolderPower
		}
		lines = append(lines, line)
	}
	return lines
}
