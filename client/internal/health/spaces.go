package health

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// quotaNearlyFull names the spaces that f+1 voters report as nearly full.
func quotaNearlyFull(c *Cluster) Problem {
	var full []string
	reporters := make(map[string]quorum.Set)
	for i := range c.Voters.All() {
		prefixes := c.Claim(i).GetNearlyFullSpaces()
		for _, prefix := range prefixes[:min(len(prefixes), rules.MaxSpaces)] { // Only a liar lists more.
			reporters[prefix] = reporters[prefix].With(i)
			if c.Voters.Vouch(reporters[prefix]) {
				full = append(full, prefix)
			}
		}
	}
	if full == nil {
		return none
	}
	slices.Sort(full)
	return warning("quota_nearly_full", "the spaces %+q use more than 80%% of their quotas; delete keys, or raise the "+
		`quotas with "pbft space set PREFIX --update --quota SIZE"`, slices.Compact(full))
}
