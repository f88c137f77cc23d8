package founding

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// FitQuorum returns the admin_quorum with which admins should replace the administrators of c. It is at least a quorum
// of them, and a stricter one drops only by the number of those who leave.
func FitQuorum(c *config.Config, admins []string) int {
	n := rules.CountAdmins(admins)
	return max(protocol.Quorum(n), c.AdminQuorum-max(rules.CountAdmins(c.Admins)-n, 0))
}

// Revocations describes the clients that a seal or a restore revokes, with one line for each organisation that leaves.
func Revocations(from, to *config.Config) (lines []string) {
	leaving, _ := rules.Departures(config.EncodeValues(from.Agreed()), config.EncodeValues(to.Agreed()))
	for _, name := range leaving {
		lines = append(lines, Revocation(name)...)
	}
	return lines
}

// Revocation describes the revocation of an organisation's clients. It returns nil if name is empty.
func Revocation(name string) []string {
	if name == "" {
		return nil
	}
	return []string{fmt.Sprintf("revoke all clients of %+q, and those that they have granted", name)}
}

// Renamed maps the organisations that lose their names to those that take over their keys, and thus their clients.
func Renamed(from, to *config.Config) map[string]string {
	_, renamed := rules.Departures(config.EncodeValues(from.Agreed()), config.EncodeValues(to.Agreed()))
	return renamed
}

// CheckHandovers returns an error if a change hands an organisation's name to another, under rules that would leave the
// clients with the name.
func CheckHandovers(from, to *config.Config) error {
	if from.RulesVersion >= rules.HandoversSince {
		return nil
	}

	successors := rules.Successors(config.EncodeValues(from.Agreed()), config.EncodeValues(to.Agreed()))
	for _, name := range Owners(to).Names() {
		if next, held := successors[name]; held && next != name {
			return fmt.Errorf("the clients of %s would pass to the organisation that takes its name: "+
				"free the name in an earlier change, or first raise rules_version to %d", name, rules.HandoversSince)
		}
	}
	return nil
}

// mergerWarnings warns about the organisations that a change puts under one name with another.
func mergerWarnings(from, to *config.Config) (lines []string) {
	successors := rules.Successors(config.EncodeValues(from.Agreed()), config.EncodeValues(to.Agreed()))
	parts := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(successors)) {
		parts[successors[name]] = append(parts[successors[name]], name)
	}

	for _, name := range Owners(to).Names() {
		if len(parts[name]) > 1 {
			lines = append(lines, fmt.Sprintf("warning: this is not a renaming: it merges %s, with their clients, into one "+
				"organisation %s", strings.Join(parts[name], " and "), name))
		}
	}
	return lines
}

// Final returns the configuration that c becomes once the replicas that it lists as rules.Leaving have left.
func Final(c *config.Config) *config.Config {
	final := *c
	final.Nodes = slices.Clone(c.Nodes)
	for _, i := range Owners(c).Leavers() {
		final.Nodes[i] = config.Node{Removed: true}
	}
	final.Organisations = Owners(&final).String()
	return &final
}
