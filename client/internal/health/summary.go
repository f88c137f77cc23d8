package health

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// These are the levels of a verdict.
const (
	Good    = "good"
	Info    = "info"
	Warning = "warning"
	Bad     = "bad"
)

// Verdict says in one line what the problems mean for the cluster's users.
func (c *Cluster) Verdict() (level, text string) {
	v := c.Voters
	liars := c.Liars()
	normal := c.InState(Normal)
	active := c.InState(Normal, Changing)

	switch {
	case v.Vouch(c.InState(Refuses)):
		return Bad, "The cluster refuses this key. Use a key with the read right."
	case !v.Decide(normal) && v.Decide(normal|c.InState(Connecting)):
		return Info, "Asking the replicas…"
	case v.Count(active) == 0:
		return Bad, "No replica can be seen to vote. The cluster is down, or cannot be reached from here."
	case !v.Decide(active):
		return Bad, fmt.Sprintf("Only %d of %d replicas can be seen to vote. Without a quorum, the cluster orders nothing.",
			v.Count(active), v.Len())
	case noExecution(c) != none:
		return Bad, "The cluster executes nothing, although a quorum is voting."
	case lowDisks(c) != none:
		return Bad, "The cluster refuses new writes, because too many replicas are low on disk space or down."
	case !v.Decide(normal) || c.Position == nil:
		return Warning, "The replicas are changing views. Requests wait until there is a new primary."
	case c.Claim(c.Position.Primary) == nil:
		return Warning, fmt.Sprintf("The primary, replica %d, does not answer. "+
			"If it has failed, the others will replace it.", c.Position.Primary)
	}

	working := v.Count(c.saying(isReady) & v.Where(func(i int) bool { return !c.LeftBehind(i) }))
	switch {
	case working < v.Quorum():
		return Warning, fmt.Sprintf("A quorum is voting, but only %d of %d replicas are ready.", working, v.Len())
	case working < v.Len() && working == v.Quorum():
		return Warning, fmt.Sprintf("The cluster is working with %d of %d replicas. One more failure would stop it.",
			working, v.Len())
	case working < v.Len() && working > v.Quorum():
		return Warning, fmt.Sprintf("The cluster is working with %d of %d replicas.", working, v.Len())
	case liars != 0:
		return c.verdictOnLiars(liars)
	case c.agreedWaits("") != nil:
		return Warning, "The replicas are working, but requests keep waiting for a second or more."
	case len(c.Problems()) > 0:
		return Warning, "Every voting replica is working, but something needs attention."
	case v.Len() == 1:
		return Good, "The only replica is working."
	}
	return Good, fmt.Sprintf("All %d replicas are working, and they agree.", v.Len())
}

func (c *Cluster) verdictOnLiars(liars quorum.Set) (level, text string) {
	caught := "R" + quorum.Names(liars)[1:]
	them := "them"
	if liars.Len() == 1 {
		caught += " has been caught lying."
		them = "it"
	} else {
		caught += " have been caught lying."
	}

	if c.Voters.Vouch(liars) {
		return Bad, caught + " That is more than the cluster tolerates at the same time."
	}
	return Warning, caught + " The others outvote " + them + ", so clients still get the right results."
}

// NamesLiar reports whether the problem is that its replica has lied.
func (p Problem) NamesLiar() bool { return p.Kind == "dissent" || p.Kind == "equivocation" }

// Liars returns the replicas that the diagnosis names as liars.
func (c *Cluster) Liars() (set quorum.Set) {
	for _, p := range c.Problems() {
		if p.NamesLiar() {
			set = set.With(p.Replica)
		}
	}
	return set
}

// Distinct is like Problems, but merges the problems that several replicas have in common. A merged problem keeps the
// index of its first replica, and has no quotation unless all of them say the same.
func (c *Cluster) Distinct() (distinct []Problem) {
	var sharers []quorum.Set // sharers holds the replicas of each problem in distinct.
	for _, p := range c.Problems() {
		i := slices.IndexFunc(distinct, func(other Problem) bool { return other.predicate == p.predicate })
		if i < 0 || p.Replica < 0 {
			distinct = append(distinct, p)
			sharers = append(sharers, 0)
			continue
		}

		merged := &distinct[i]
		sharers[i] = sharers[i].With(merged.Replica).With(p.Replica)
		merged.Text = p.sharedBy(sharers[i])
		if merged.Quote != p.Quote {
			merged.Quote = ""
		}
	}
	return distinct
}

// sharedBy returns the text of the problem for several replicas.
func (p Problem) sharedBy(replicas quorum.Set) string {
	if p.plural != "" {
		return quorum.Names(replicas) + " " + p.plural
	}
	return "each of " + quorum.Names(replicas) + " " + p.predicate
}

// VerdictNamesLiars reports whether the verdict is about the liars, because nothing more urgent is amiss.
func (c *Cluster) VerdictNamesLiars() bool {
	liars := c.Liars()
	if liars == 0 {
		return false
	}

	_, verdict := c.Verdict()
	_, onLiars := c.verdictOnLiars(liars)
	return verdict == onLiars
}
