package health

import (
	"fmt"
	"math"
	"slices"
	"strings"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// nearlyFull returns the figures that f+1 voters vouch for, and reports whether they call for a warning.
func (c *Cluster) nearlyFull(of func(*Claim) *pbftv1.Usage) (used, limit uint64, yes bool) {
	used, _ = c.Reached(func(x *Claim) uint64 { return of(x).GetUsed() })
	limit, _ = c.Reached(func(x *Claim) uint64 { return of(x).GetLimit() })
	full := c.saying(func(x *Claim) bool { return protocol.NearlyFull(of(x).GetUsed(), of(x).GetLimit()) })
	return used, limit, c.Voters.Vouch(full)
}

func stateLimit(c *Cluster) Problem {
	if used, limit, yes := c.nearlyFull((*Claim).GetStateUsage); yes {
		return warning("state_limit", "the state takes up %.0f%% of its %.1f MiB, and writes that do not fit are refused; "+
			"delete data, or raise max_state_bytes (see docs/production.md#memory)",
			math.Floor(100*float64(used)/float64(limit)), float64(limit)/(1<<20))
	}
	return none
}

func clientLimit(c *Cluster) Problem {
	used, limit, yes := c.nearlyFull((*Claim).GetClientUsage)
	if !yes {
		return none
	}
	effect := "grants that do not fit are refused"
	if auth, _ := Agreed(c, (*Claim).GetClientAuth); auth == "none" {
		effect = "a full table forgets idle clients, whose requests could then be executed again"
	}
	return warning("client_limit", "%d of the %d places in the table of clients are taken, and %s; raise max_clients",
		used, limit, effect)
}

func idLimit(c *Cluster) Problem {
	var list []string
	byName := make(map[string]map[*Claim]*pbftv1.Usage)
	for _, x := range c.claims {
		for _, u := range x.GetIdUsage()[:min(len(x.GetIdUsage()), protocol.MaxListedQuotas)] {
			if byName[u.GetName()] == nil {
				byName[u.GetName()] = make(map[*Claim]*pbftv1.Usage)
			}
			byName[u.GetName()][x] = u
		}
	}
	for name, usage := range byName {
		if used, limit, yes := c.nearlyFull(func(x *Claim) *pbftv1.Usage { return usage[x] }); yes {
			list = append(list, fmt.Sprintf("%q uses %d of %d", name, used, limit))
		}
	}
	if list == nil {
		return none
	}
	slices.Sort(list)
	return warning("id_limit", "client ids are running out (%s), and further ones are refused; "+
		`retire unused ids, or grant more with "pbft grant NAME --update --ids N" (see docs/reference/requests.md)`,
		strings.Join(list, ", "))
}

// mixedVersions ignores the version of Go, because organisations may build the same source with different ones.
func mixedVersions(c *Cluster) Problem {
	var versions, groups []string
	running := make(map[string]quorum.Set)
	skips := false
	for _, r := range c.Replicas {
		if x := c.Claim(r.Index); x != nil {
			skips = skips || x.GetMaxRulesVersion() < protocol.PreviousRules
			program, _, _ := strings.Cut(x.GetVersion(), " go1")
			v := fmt.Sprintf("%.120s (rules %d, application %d)", program, x.GetMaxRulesVersion(), x.GetMaxAppVersion())
			if running[v] == 0 {
				versions = append(versions, v)
			}
			running[v] = running[v].With(r.Index)
		}
	}
	if len(versions) < 2 {
		return none
	}
	for _, v := range versions {
		groups = append(groups, "one on "+quorum.Names(running[v]))
	}

	// Continuing an upgrade that skips a release would leave neither side with a quorum.
	advice := "finish the upgrade"
	if skips {
		advice = "a running cluster can only be upgraded one release at a time"
	}
	p := warning("mixed_versions", "the replicas report different versions of the server (%s); %s (see docs/upgrade.md)",
		strings.Join(groups, ", "), advice)
	p.Quote = strings.Join(versions, "; ")
	return p
}
