package founding

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A description labels each key with an organisation, but nothing proves that the organisation holds the key. Without
// these warnings, an author could pass its own key off as another organisation's routine change.

// AuthorWarnings warns about the replicas and administrators that the author of a change alters for other
// organisations. leaves is the organisation whose clients the change revokes, if any.
func AuthorWarnings(from, to *config.Config, author, leaves string) (lines []string) {
	was := Owners(from)
	is := Owners(to)
	warn := func(action string, members ...string) {
		var names []string
		for _, member := range members {
			names = append(names, was[member], is[member])
		}
		expelled := func(name string) bool { return name == leaves && !is.Has(name) }
		lines = append(lines, OnBehalf(was, author, action, slices.DeleteFunc(names, expelled)...)...)
	}
	for i, n := range to.Nodes {
		index := strconv.Itoa(i)
		switch {
		case n.Removed:
		case i >= len(from.Nodes) || from.Nodes[i].Removed:
			warn("add replica "+index, index)
		case n.Key != from.Nodes[i].Key:
			warn("change the key of replica "+index, index)
		case n != from.Nodes[i]:
			warn("move replica "+index, index)
		}
	}
	warn("change the administrators",
		slices.Concat(rules.Without(from.Admins, to.Admins), rules.Without(to.Admins, from.Admins))...)

	// An administrator who changes sides can act as every client of the organisation that it joins.
	renamed := Renamed(from, to)
	var moved []string
	for _, admin := range to.Admins {
		if slices.Contains(from.Admins, admin) && is[admin] != cmp.Or(renamed[was[admin]], was[admin]) {
			moved = append(moved, admin)
		}
	}
	warn("move administrators between organisations", moved...)
	return lines
}

// OnBehalf returns a warning about an action for each of the named organisations that exists and is not the author's.
func OnBehalf(owners rules.Owners, author, action string, names ...string) (lines []string) {
	for _, name := range owners.Names() {
		if name != owners[author] && slices.Contains(names, name) {
			lines = append(lines, fmt.Sprintf("warning: %s proposes to %s on behalf of %s: confirm this with %[3]s",
				cmp.Or(owners[author], "an administrator of no organisation"), action, name))
		}
	}
	return lines
}
