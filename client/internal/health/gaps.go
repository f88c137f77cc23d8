package health

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// This file judges the links among the voters other than an operator's own replica, from what they have told it. Either
// end of a link may lie, so a problem always names both, and belongs to neither.

// maxGapsShown bounds the problems about links, since a single liar can claim to lack all of its own.
const maxGapsShown = 8

// gaps holds, for each replica, the others to which it has no link.
type gaps [protocol.MaxReplicas]quorum.Set

// gapsAround describes the missing links among the voters other than r. They are only warnings if a quorum of those
// voters are all linked to each other.
func (c *Cluster) gapsAround(r *Replica) (all []Problem) {
	others := c.Voters.Where(func(i int) bool { return i != r.Index })
	spare := others.Len() - c.Voters.Quorum()
	if spare < 0 { // The cluster stops with any replica, whatever the links.
		return nil
	}

	g := c.gapsAmong(others, c.Claim(r.Index))
	tolerable := g.closedWithout(others, spare)
	consequence := "so the others may be unable to carry on without " + c.view.Found.Owners().Replica(r.Index) +
		"; see \"Rolling restart\" in docs/operations.md"
	if tolerable {
		consequence = "but enough of the others are linked to each other"
	}

	name := c.view.Found.Owners().Replica
	for a := range others.All() {
		for b := range g[a].All() {
			if a > b || len(all) == maxGapsShown {
				continue
			}
			p := problem("disconnected", "%s and %s have no link, according to at least one of them, %s",
				name(a), name(b), consequence)
			p.Warning = tolerable
			all = append(all, p.about(-1, ""))
		}
	}
	return all
}

// gapsAmong returns the links within a set that either end has reported as missing to the author of a claim.
func (c *Cluster) gapsAmong(among quorum.Set, claim *Claim) *gaps {
	// The author's own missing links are reported already, and a stopped replica would be named once for each peer.
	among &= c.Voters.Where(func(i int) bool { return c.about(claim, i).GetConnected() })

	var g gaps
	for a := range among.All() {
		unlinked := c.about(claim, a).GetUnlinked()
		for b := range among.Without(a).All() {
			if slices.Contains(unlinked, uint32(b)) {
				g[a] = g[a].With(b)
				g[b] = g[b].With(a)
			}
		}
	}
	return &g
}

// closedWithout reports whether the members of a set are all linked to each other once at most spare of them are left
// out. Its work doubles with each spare voter that faulty links use up.
func (g *gaps) closedWithout(among quorum.Set, spare int) bool {
	if spare < 0 {
		return false
	}

	// Of the ends of a missing link, one must go: either the first replica that has a gap, or all that it cannot reach.
	for i := range among.All() {
		if beyond := g[i] & among; beyond != 0 {
			return g.closedWithout(among.Without(i), spare-1) || g.closedWithout(among&^beyond, spare-beyond.Len())
		}
	}
	return true
}
