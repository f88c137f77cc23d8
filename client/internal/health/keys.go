package health

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A keyAdvice is the part of a warning about idempotency keys on which f+1 voters must agree. A liar could otherwise
// talk a client into a retention that is too short for its callers.
type keyAdvice struct {
	name       string
	retentionS uint64
}

func idempotencyLimit(c *Cluster) Problem {
	reports := make(map[keyAdvice]map[*Claim]*pbftv1.KeyWarning)
	for _, x := range c.claims {
		warnings := x.GetKeyWarnings()
		for _, w := range warnings[:min(len(warnings), protocol.MaxListedQuotas)] {
			advice := keyAdvice{name: w.GetName(), retentionS: w.GetAdvisedRetentionS()}
			if reports[advice] == nil {
				reports[advice] = make(map[*Claim]*pbftv1.KeyWarning)
			}
			reports[advice][x] = w
		}
	}

	var list []string
	described := make(map[string]bool)
	for _, advice := range slices.SortedFunc(maps.Keys(reports), compareAdvice) {
		by := reports[advice]
		if !described[advice.name] && c.Voters.Vouch(c.saying(func(x *Claim) bool { return by[x] != nil })) {
			described[advice.name] = true
			list = append(list, c.describeKeys(advice.name, by)+"; "+c.remedyForKeys(advice))
		}
	}
	if list == nil {
		return none
	}
	return warning("idempotency_limit", "%s (see docs/api.md#retries)", strings.Join(list, "; "))
}

// compareAdvice orders by name, and then puts the longer retention first.
func compareAdvice(a, b keyAdvice) int {
	return cmp.Or(strings.Compare(a.name, b.name), cmp.Compare(b.retentionS, a.retentionS))
}

func keysOf(name string) string {
	if name == "" {
		return "the idempotency keys"
	}
	return fmt.Sprintf("the idempotency keys of %.64q", name)
}

func percentOf(used, limit uint64) float64 {
	return math.Floor(min(100*float64(used)/float64(max(limit, 1)), 100))
}

// describeKeys says how full a name's share is, according to the voters that warn of it.
func (c *Cluster) describeKeys(name string, by map[*Claim]*pbftv1.KeyWarning) string {
	used, _ := c.Reached(func(x *Claim) uint64 { return by[x].GetUsed() })
	limit, _ := c.Reached(func(x *Claim) uint64 { return by[x].GetLimit() })
	text := fmt.Sprintf("%s take up %.0f%% of the memory that is open to them", keysOf(name), percentOf(used, limit))

	leftS, _ := c.Reached(func(x *Claim) uint64 { return by[x].GetLeftS() })
	if leftS == 0 {
		return text + ", and new keys that do not fit are refused"
	}
	return text + ", and at the recent rate, new keys will be refused in " + idempotency.Roughly(boundedSeconds(leftS))
}

func (c *Cluster) remedyForKeys(advice keyAdvice) string {
	retention := boundedSeconds(advice.retentionS)
	switch version, _ := c.Reached((*Claim).GetRulesVersion); {
	case retention == 0:
		return "no retention fits their present rate, so write more slowly, " +
			"have other clients shorten their retentions, or raise idempotency_memory"
	case version < rules.RetentionsSince:
		return "shorten idempotency_retention to " + idempotency.DurationText(retention) + ", or raise idempotency_memory"
	}
	return `run "` + idempotency.RetentionCommand(advice.name, retention) + `", or raise idempotency_memory`
}

func boundedSeconds(s uint64) time.Duration {
	return time.Duration(min(s, uint64(rules.MaxKeyRetention/time.Second))) * time.Second
}
