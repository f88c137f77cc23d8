package founding

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/protocol/rules/v0"
	"github.com/pbft-go/pbft/internal/protocol/tenancy"
)

// storesWithSpaces lists the applications that are known to enforce spaces. Other founders can ask for them.
var storesWithSpaces = []string{"kv", "etcd"}

// ownSpacesOf returns the value of own_spaces for the file of a new cluster, or "" if its organisations get no spaces.
// c is the configuration that the founders' own settings give.
func ownSpacesOf(c *config.Config, founders []*Description) (string, error) {
	room := rules.QuotaRoom(c.StateMachine, c.MaxStateBytes)
	quota := c.OwnSpaces
	byDefault := c.RulesVersion >= rules.OwnSpacesSince && slices.Contains(storesWithSpaces, c.StateMachine)
	if byDefault && c.Omits(rules.OwnSpacesName) {
		// The other half is for shared spaces and newcomers.
		quota = room / 2 / len(founders) / rules.MinOwnQuota * rules.MinOwnQuota
	}

	nameless := slices.IndexFunc(founders, func(d *Description) bool { return d.Name == "" })
	switch {
	case quota == 0:
		return "", nil
	case !rules.CanOwnSpaces(c.StateMachine):
		return "", fmt.Errorf("%s cannot be set, because the application %s would not enforce the spaces",
			rules.OwnSpacesName, c.StateMachine)
	case nameless >= 0:
		return "", fmt.Errorf("the description of %s in %s has no name, which its organisation needs for a space of its "+
			"own: have it described again with --name, or add --set %s=%s to let every client change every key",
			founders[nameless].Node.Addr(), founders[nameless].Source, rules.OwnSpacesName, rules.OwnSpacesOff)
	case quota > room/len(founders):
		return "", fmt.Errorf("%s is %s, but max_state_bytes leaves %d bytes for each of %d organisations: "+
			"lower the one, or raise the other", rules.OwnSpacesName, v0.SizeText(int64(quota)), room/len(founders),
			len(founders))
	}
	return v0.SizeText(int64(quota)), nil
}

// DescribeSpaces returns a line that tells the founders of a store who will be able to change its keys. It returns ""
// for another application, for a single party, and for a file that cannot found a cluster.
func DescribeSpaces(c *config.Config) string {
	var prefixes []string
	for _, s := range tenancy.First(config.EncodeValues(c.Agreed())) {
		prefixes = append(prefixes, s.Prefix)
	}

	switch {
	case !IsFirstFile(c):
		return ""
	case len(prefixes) > 0:
		return "Spaces: " + strings.Join(prefixes, ", ") + "; only its organisation's clients can write each\n"
	case slices.Contains(storesWithSpaces, c.StateMachine) && !OfOneParty(c):
		return "Spaces: none at first, so every client can change every key\n"
	}
	return ""
}
