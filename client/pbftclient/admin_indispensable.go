package pbftclient

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// A further replica can make a cluster weaker: five need a quorum of four, whereas four need three. This file warns of
// changes after which the cluster would stop with one organisation, or with a host that has yet to prove itself. They
// are not refused, because a cluster may have to pass through such a state in order to grow.

// indispensableWarnings returns the warnings for a change to next, each with the command that avoids the risk.
func (m *members) indispensableWarnings(next *config.Config) (lines []string) {
	before := founding.Final(m.Config)
	after := founding.Final(next)
	added := slices.Collect((presentIn(after) &^ presentIn(before)).All())

	for _, name := range founding.Owners(after).Names() {
		held := heldBy(after, name)
		grows := held.Len() > heldBy(before, name).Len()
		if !isIndispensable(after, held) || (isIndispensable(before, heldBy(before, name)) && !grows) {
			continue
		}

		all := votersOf(after)
		lines = append(lines, fmt.Sprintf("warning: this makes %s indispensable: it would hold %d of %d votes, and a "+
			"quorum needs %d, so the cluster would stop whenever %[1]s does; %[5]s",
			name, held.Len(), all.Len(), all.Quorum(), m.howToSpread(after, held, added)))
	}

	for _, i := range added {
		if line := m.newcomerWarning(after, i); line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

// howToSpread returns the remedy for a change that leaves one organisation with the replicas in held.
func (m *members) howToSpread(after *config.Config, held quorum.Set, added []int) string {
	// The replica to give up is one that is out of service, if there is one.
	kept := held &^ quorum.SetOf(added...)
	candidates := slices.Concat(slices.Collect((kept & m.absent()).All()), slices.Collect(kept.All()))

	switch i := slices.IndexFunc(added, held.Has); {
	case i >= 0 && len(candidates) > 0:
		return "to replace a replica, use " + replaceCommand(after, candidates[0], added[i]) + " instead"
	case len(candidates) > 0 && presentIn(after).Len() > 4:
		return fmt.Sprintf("remove one of its replicas first, with \"pbft member remove %d\"", candidates[0])
	}
	return "add further organisations first, with \"pbft org add FILE\""
}

// newcomerWarning returns a warning if the voters that are in service would be no quorum without the added replica.
func (m *members) newcomerWarning(after *config.Config, added int) string {
	all := votersOf(after)
	absent := m.absent() & presentIn(after)
	if absent == 0 || all.Decide(presentIn(after).Without(added)&^absent) {
		return ""
	}

	// Only a host of the same organisation should take a replica's place.
	lost := slices.Collect(absent.All())[0]
	owners := founding.Owners(after)
	command := fmt.Sprintf("\"pbft member replace %d HOST:PORT KEY\"", lost)
	if owner := owners[strconv.Itoa(added)]; owner == "" || owner == owners[strconv.Itoa(lost)] {
		command = replaceCommand(after, lost, added)
	}

	return fmt.Sprintf("warning: this makes the new host %s indispensable: a quorum would need %d of %d replicas, "+
		"and the cluster is already running without %s; start what is missing first, or replace it with %s",
		after.Nodes[added].Addr(), all.Quorum(), all.Len(), quorum.Names(absent), command)
}

// replaceCommand returns the quoted command that puts the added replica in the place of the old one.
func replaceCommand(c *config.Config, old, added int) string {
	node := c.Nodes[added]
	command := fmt.Sprintf("pbft member replace %d %s %s", old, escape.ShellWord(node.Addr()), node.Key)
	if node.PeerPort != successorPeerPort(c.Nodes[old], node.Port) {
		command += fmt.Sprint(" --peer-port ", node.PeerPort)
	}
	return `"` + command + `"`
}

// absent returns the voters that take no part at the moment.
func (m *members) absent() quorum.Set {
	return quorum.NewVoters(m.Voters...).Where(func(i int) bool { return !m.status[i].takesPart() })
}

// isIndispensable reports whether the other replicas of c cannot form a quorum without the given ones.
func isIndispensable(c *config.Config, replicas quorum.Set) bool {
	return !votersOf(c).Decide(presentIn(c) &^ replicas)
}

// votersOf returns the voters that c has once all its replicas have joined.
func votersOf(c *config.Config) quorum.Voters {
	return quorum.NewVoters(slices.Collect(presentIn(c).All())...)
}

func presentIn(c *config.Config) quorum.Set {
	return quorum.Everybody(len(c.Nodes)).Where(func(i int) bool { return !c.Nodes[i].Removed })
}

func heldBy(c *config.Config, organisation string) quorum.Set {
	owners := founding.Owners(c)
	return votersOf(c).Where(func(i int) bool { return owners[strconv.Itoa(i)] == organisation })
}
