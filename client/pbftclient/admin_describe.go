package pbftclient

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/rules"
)

// This file describes proposals in words. Administrators base their decisions on these descriptions, and the author of
// a proposal may be hostile, so a description must mention everything that the proposal would change.

// unknownGrant is added to the description of a grant if the name's current grant could not be determined.
const unknownGrant = "replace the name's current grant, if it has one: the replicas have not confirmed that"

// holderPower says what a holder of RightAdmin may do while admin_quorum is 1.
const holderPower = "give any name a new key and any rights, and so act as that client, unless a space protects it"

// describeGrant describes a grant or a revocation. The argument now is the name's current grant, or zero if it has
// none.
func describeGrant(g *Grant, now GrantInfo) []string {
	key := crypto.FormatPublicKey(g.Key[:])
	lines := []string{"revoke all rights of " + quoteName(g.Name)}
	if g.Rights != 0 {
		lines[0] = fmt.Sprintf("grant %s the rights %s and %d client ids, with the key %s",
			quoteName(g.Name), g.Rights, g.IDs, key)
	}
	if g.Rights&RightAdmin != 0 {
		// The grant outlasts the present quorum, so both cases matter.
		lines = append(lines, "while admin_quorum is 1, let it "+holderPower, fmt.Sprintf("with a higher quorum, let it "+
			"grant all rights but admin to new names, with up to %d further client ids", g.IDs))
		if now.Name != "" {
			lines = append(lines, "let it act as any client that this name has granted before")
		}
	}
	switch {
	case now.Name == "" || g.Rights == 0:
	case now.Key == "":
		lines = append(lines, "reuse a name that was revoked: the holder of the key could act as that client")
	case now.Key != key:
		lines = append(lines, fmt.Sprintf("replace the name's current key %s: the holder of the new one could act as that "+
			"client", now.Key))
	default:
		lines = append(lines, fmt.Sprintf("replace its current rights %s and %d client ids",
			now.Rights, now.IDs))
	}
	if now.Manager != "" {
		lines = append(lines, "take the name away from "+quoteName(now.Manager)+", which has managed it so far")
	}
	return lines
}

// quoteName quotes a client's name. A name that is not ASCII could imitate another, so it is also shown with escapes.
func quoteName(name string) string {
	if quoted, ascii := strconv.Quote(name), strconv.QuoteToASCII(name); quoted != ascii {
		return quoted + " (" + ascii + ")"
	}
	return strconv.Quote(name)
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
	lines := slices.Concat(describeNodes(from.Nodes, to.Nodes), describeAdmins(from.Admins, to.Admins),
		describeValues(from, to))
	if len(lines) == 0 {
		return []string{"keep the configuration as it is"}
	}
	return lines
}

func describeNodes(from, to []config.Node) (lines []string) {
	where := func(n config.Node) string { return fmt.Sprintf("%s (peer port %d)", n.Addr(), n.PeerPort) }
	for i, n := range to {
		old := config.Node{Removed: true}
		if i < len(from) {
			old = from[i]
		}
		var line string
		switch {
		case i >= len(from) && n.Removed:
			line = fmt.Sprintf("add an empty slot with index %d", i)
		case n == old:
			continue
		case n.Removed:
			line = fmt.Sprintf("remove replica %d at %s, which has the key %s", i, old.Addr(), old.Key)
		case old.Removed:
			line = fmt.Sprintf("add replica %d at %s, with the key %s", i, where(n), n.Key)
		case n.Key == old.Key:
			line = fmt.Sprintf("move replica %d from %s to %s", i, where(old), where(n))
		case where(n) == where(old):
			line = fmt.Sprintf("give replica %d at %s the key %s in place of %s", i, n.Addr(), n.Key, old.Key)
		default:
			line = fmt.Sprintf("replace replica %d at %s with one at %s, which has the key %s", i, old.Addr(), where(n), n.Key)
		}
		lines = append(lines, line)
	}
	return lines
}

func describeAdmins(from, to []string) (lines []string) {
	for _, key := range from {
		if !slices.Contains(to, key) {
			lines = append(lines, "remove the administrator "+key)
		}
	}
	for _, key := range to {
		if !slices.Contains(from, key) {
			lines = append(lines, "add the administrator "+key)
		}
	}
	switch {
	case len(to) > rules.CountAdmins(to) && !slices.Equal(from, to):
		lines = append(lines, fmt.Sprintf("list %d distinct administrators in %d entries", rules.CountAdmins(to), len(to)))
	case len(lines) == 0 && !slices.Equal(from, to):
		lines = append(lines, "list the same administrators differently")
	}
	return lines
}

// describeValues describes every agreed value that describeNodes and describeAdmins do not.
func describeValues(from, to *config.Config) (lines []string) {
	values := func(c *config.Config) (names []string, byName map[string]string) {
		// admin_quorum is 1 when it is absent. Any other absent value is 0.
		byName = map[string]string{rules.AdminQuorumName: "1"}
		for _, v := range c.Agreed() {
			if v.Name != "replicas" && !strings.Contains(v.Name, "[") {
				names, byName[v.Name] = append(names, v.Name), v.Value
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
				holderPower
		}
		lines = append(lines, line)
	}
	return lines
}
