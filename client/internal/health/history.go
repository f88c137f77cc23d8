package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// This file judges whether the history has enough copies. A gap keeps the cluster from being healthy for as long as
// waiting can close it, so that "pbft status --wait" is the step to take before replacing a disk.

// A rangeList selects one of the lists in a replica's account of its history.
type rangeList func(*pbftv1.HistoryStatus) []*pbftv1.BatchRange

var (
	wanted     rangeList = (*pbftv1.HistoryStatus).GetWanted
	expected   rangeList = (*pbftv1.HistoryStatus).GetExpected
	batches    rangeList = (*pbftv1.HistoryStatus).GetBatches
	results    rangeList = (*pbftv1.HistoryStatus).GetResults
	events     rangeList = (*pbftv1.HistoryStatus).GetEvents
	unverified rangeList = (*pbftv1.HistoryStatus).GetUnconfirmed
)

// of returns a list from a claim, or nothing if the list is malformed.
func (list rangeList) of(x *Claim) (s archive.Ranges) {
	all := list(x.GetHistory())
	for _, r := range all[:min(len(all), archive.MaxRanges)] {
		s = append(s, archive.Range{First: r.GetFirst(), Last: r.GetLast()})
	}
	if !s.Valid() {
		return nil
	}
	return s
}

// listed returns the batches that any voter lists, and those that f+1 voters list.
func (c *Cluster) listed(list rangeList) (byAny, byEnough archive.Ranges) {
	var claims []archive.Ranges
	for i := range c.Voters.All() {
		claims = append(claims, list.of(c.Claim(i)))
	}
	return archive.InAtLeast(1, claims), archive.InAtLeast(c.Voters.WeakQuorum(), claims)
}

// historyIsKnown reports whether every voter has said what it holds.
func (c *Cluster) historyIsKnown() bool {
	return c.Voters.Count(c.saying(func(x *Claim) bool { return x.GetHistory() != nil })) == c.Voters.Len()
}

// refilling reports a replica that lacks history which f+1 voters hold, and which it can therefore fetch.
func refilling(c *Cluster, r *Replica) Problem {
	var missing archive.Ranges
	for _, list := range []rangeList{batches, results, events} {
		if lacks := wanted.of(r.Claim).Minus(list.of(r.Claim)); len(lacks) > 0 {
			_, held := c.listed(list)
			missing = missing.Union(lacks.Intersect(held))
		}
	}
	switch {
	case len(missing.Minus(unverified.of(r.Claim))) > 0:
		return problem("refilling", "is fetching a part of its history from the others: batches %s", missing)
	case r.Claim.GetHistory().GetChecking():
		return problem("refilling", "has found damage in its history, and is checking the rest")
	case len(missing) > 0:
		return warning("refilling", "lacks a part of batches %s, and cannot verify the others' copies", missing)
	}
	return none
}

// scarceHistory reports batches that some voters want, but that too few hold for clients to confirm them.
func scarceHistory(c *Cluster) Problem {
	var scarce, pending archive.Ranges
	var holders quorum.Set
	lists := []rangeList{batches, results, events}
	if app, _ := Agreed(c, (*Claim).GetStateMachine); app == "log" || app == "kv" {
		lists = lists[:2] // These applications have no events.
	}
	for part, list := range lists {
		some, enough := c.listed(list)
		var few archive.Ranges
		for i := range c.Voters.All() {
			x := c.Claim(i)
			lacks := wanted.of(x).Minus(list.of(x)).Intersect(some.Minus(enough))
			few = few.Union(lacks)
			if archive.Part(part) != archive.Events { // Scarce events are not fetched by themselves.
				pending = pending.Union(lacks.Minus(unverified.of(x)))
			}
		}
		scarce = scarce.Union(few)
		holders |= c.saying(func(x *Claim) bool { return len(list.of(x).Intersect(few)) > 0 })
	}
	const text = "a part of the history (batches %s) has fewer than the %d copies that clients need, " +
		"and is reported only by %s; "
	need := c.Voters.WeakQuorum()
	switch {
	case len(pending) > 0:
		return problem("scarce_history", text+"replace no disk until the others have copied it", scarce, need,
			quorum.Names(holders))
	case len(scarce) == 0 || !c.historyIsKnown():
		return none
	default:
		return warning("scarce_history", text+"the others cannot verify it (docs/operations.md#disks)", scarce, need,
			quorum.Names(holders))
	}
}

// lostHistory reports gaps that no voter is known to be able to fill.
func lostHistory(c *Cluster) Problem {
	held, _ := c.listed(batches)
	bySome, want := c.listed(expected)
	if len(c.historyKeeps()) > 1 { // Those who keep less do not miss what the others have lost.
		want = bySome
	}
	if lost := want.Minus(held); len(lost) > 0 && c.historyIsKnown() {
		return warning("lost_history", "a part of the history is held by no replica: batches %s", lost)
	}
	return none
}

// historyKeeps groups the members by the history_keep that they report.
func (c *Cluster) historyKeeps() map[int64]quorum.Set {
	groups := make(map[int64]quorum.Set)
	for i, x := range c.claims {
		if keep := x.GetHistory().GetKeepBytes(); keep != 0 {
			groups[keep] = groups[keep].With(i)
		}
	}
	return groups
}

// historySettings names the settings that decide how much of the history a replica keeps.
func (c *Cluster) historySettings() string {
	if app, _ := Agreed(c, (*Claim).GetStateMachine); app == "log" {
		return "log_entries and history_keep"
	}
	return "history_keep"
}

func mixedHistoryKeep(c *Cluster) Problem {
	groups := c.historyKeeps()
	if len(groups) < 2 {
		return none
	}
	var list []string
	for _, keep := range slices.Sorted(maps.Keys(groups)) {
		size := "all"
		if keep > 0 {
			size = fmt.Sprintf("%.10g MiB", float64(keep)/(1<<20))
		}
		list = append(list, size+" on "+quorum.Names(groups[keep]))
	}
	return warning("mixed_history_keep", "the replicas keep different amounts of history (%s), and clients can "+
		"read only what %d of them keep; agree on one value of %s (docs/operations.md#disks)", strings.Join(list, "; "),
		c.Voters.WeakQuorum(), c.historySettings())
}

// unsharedHistory reports batches that too few voters hold because the others keep less. With equal settings, such
// batches are merely about to be trimmed.
func unsharedHistory(c *Cluster) Problem {
	if len(c.historyKeeps()) < 2 || !c.historyIsKnown() {
		return none
	}
	some, enough := c.listed(batches)
	_, shared := c.listed(wanted)
	if len(enough) == 0 {
		return none
	}
	// A replica that is ahead is alone with its newest batches too, but only for a moment.
	few := some.Minus(archive.Span(enough[0].First, archive.MaxBatch)).Minus(shared)
	if len(few) == 0 {
		return none
	}
	holders := c.saying(func(x *Claim) bool { return len(batches.of(x).Intersect(few)) > 0 })
	return warning("scarce_history", "batches %s are kept only by %s, so replacing a disk there can lose the only copy; "+
		"first make the others keep as much, with %s (docs/operations.md)", few, quorum.Names(holders), c.historySettings())
}
