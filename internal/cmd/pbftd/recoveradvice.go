package pbftd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
)

// This file tells operators how to arrive at matching votes. The advice rests on the voters' claims, so it decides
// nothing: the commands that it recommends make their own checks.

// adviseSplit says what to do if too few votes match mine.
func (r *recovery) adviseSplit(all []*ballot, mine *ballot) string {
	const ask = "Ask for the missing votes"
	switch {
	case mine.reach.origin == importedData:
		return ask + ". Everybody needs the same snapshot and configuration; to replace a vote, add --again"
	case mine.plan.restores():
		return ask + ". Everybody needs the same backup and flags; to replace a vote, add --again"
	}

	seals := r.sealsIn(all, mine)
	hasOtherData := func(b *ballot) bool {
		return !b.matches(mine) && (b.plan == mine.plan || b.reach.executed != mine.reach.executed)
	}
	if !slices.ContainsFunc(seals, hasOtherData) {
		return ask + ". Everybody needs the same flags; to replace a vote, add --again"
	}

	quorum := protocol.Quorum(mine.next.NumReplicas())
	for _, b := range seals {
		if _, ahead := mine.exceeds(b.kept()); !ahead && len(votersOf(seals, b)) >= quorum {
			return "A quorum agrees on a state that has all of this host's batches. To follow it, add --fetch"
		}
	}

	advice := "The replicas stopped at different batches. " + r.adviseKeeping(all, mine, mine)
	if n, ok := commonBatch(seals, quorum); ok {
		advice += fmt.Sprintf("\nTo drop the requests after batch %d instead, those that have more run this, and everybody "+
			"finishes with --accept-loss:\n  %s", n, r.sealAgain(fmt.Sprintf(" --up-to %d --accept-loss", n), mine))
	}
	return advice + "\nSee \"If the votes differ\" in docs/recovery.md"
}

// adviseKeeping says how to seal a state with all the requests that the voters hold. mine may be nil.
func (r *recovery) adviseKeeping(all []*ballot, won, mine *ballot) string {
	advice := "If a quorum still has its latest data, and nobody has finished, start the replicas without clients, " +
		"let them catch up, and stop them. Everybody then runs:\n  " + r.sealAgain("", mine)

	seals := r.sealsIn(all, won)
	source := "the survivor that got furthest"
	if best := furthest(seals); best != nil && (!best.matches(won) || len(votersOf(seals, won)) < len(seals)) {
		source = fmt.Sprintf("replica %d, which claims to have got furthest", best.replica)
	}
	advice += fmt.Sprintf("\nOtherwise, copy the data directory of %s. Those with another state then run:\n  %s",
		source, r.sealAgain(" COPY --borrowed", mine))

	for _, b := range seals {
		if b.tail == nil && b.reach.accepted > b.reach.committed {
			advice += fmt.Sprintf("\nReplica %d has voted with release 0.5, which drops accepted batches. "+
				"It may be enough to repeat its vote with this release and --again.", b.replica)
		}
	}

	if r.here != "" {
		advice += "\nOn this host, each command also needs" + r.here
	}
	return advice
}

// sealAgain returns the command that replaces a vote, with the changes of mine.
func (r *recovery) sealAgain(arguments string, mine *ballot) string {
	changes := ""
	if mine != nil {
		changes = mine.words
	}
	return fmt.Sprintf("%s recover seal --again%s%s >NAME.vote", r.names.Self, arguments, changes)
}

// sealsIn returns each member's last ballot for a seal of the same outage as won, in the order of their indexes.
func (r *recovery) sealsIn(all []*ballot, won *ballot) []*ballot {
	latest := map[int]*ballot{}
	for _, b := range all {
		if r.concerns(b, won) && !b.plan.restores() {
			latest[b.replica] = b
		}
	}
	return slices.SortedFunc(maps.Values(latest), func(a, b *ballot) int { return cmp.Compare(a.replica, b.replica) })
}

// furthest returns the survivor whose state is the best to continue with, or nil if none has voted. A longer log is not
// always the better one, because a later view may have replaced its end.
func furthest(seals []*ballot) *ballot {
	var best *ballot
	for _, b := range seals {
		if b.reach.origin != ownData {
			continue
		}
		if best == nil {
			best = b
			continue
		}

		_, gains := b.exceeds(best.kept())
		_, loses := best.exceeds(b.kept())
		rank := cmp.Or(
			cmp.Compare(b.kept().Committed, best.kept().Committed),
			cmp.Compare(b.reach.executed, best.reach.executed),
		)
		if gains && (!loses || rank > 0) {
			best = b
		}
	}
	return best
}

// commonBatch returns the last batch at which a quorum would have the same state, without dropping a committed batch.
func commonBatch(seals []*ballot, quorum int) (last uint64, found bool) {
	var committed uint64
	for _, b := range seals {
		committed = max(committed, b.committed())
	}

	for _, model := range seals {
		for _, n := range []uint64{committed, model.reach.executed} {
			if n >= committed && n <= model.reach.executed && countSameUpTo(seals, model, n) >= quorum {
				last = max(last, n)
				found = true
			}
		}
	}

	drops := slices.ContainsFunc(seals, func(b *ballot) bool { return b.reach.executed > last })
	return last, found && drops
}

// countSameUpTo counts the ballots that have the same batches as model up to n.
func countSameUpTo(seals []*ballot, model *ballot, n uint64) int {
	count := 0
	want := model.log().UpTo(n)
	for _, b := range seals {
		have := b.log().UpTo(n)
		if b.reach.executed >= n && len(want.Lacks(have)) == 0 && len(have.Lacks(want)) == 0 {
			count++
		}
	}
	return count
}
