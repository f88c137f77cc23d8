package pbftd

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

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

	seals := r.survey(all, mine).latest
	hasOtherData := func(b *ballot) bool {
		return !b.matches(mine) && (b.plan == mine.plan || b.reach.executed != mine.reach.executed)
	}
	if !slices.ContainsFunc(seals, hasOtherData) {
		return ask + ". Everybody needs the same flags; to replace a vote, add --again"
	}

	for _, b := range seals {
		if len(votersOf(seals, b)) < protocol.Quorum(mine.next.NumReplicas()) {
			continue
		}
		if v := r.judge(all, b, mine); len(v.losses) > 0 {
			return "A quorum agrees on another state, but " + v.describeLosses() + "\n" + r.adviseKeeping(all, b, mine)
		}
		return "A quorum agrees on another state, and no vote shows that it lacks an answered request. " +
			"To follow it, add --fetch"
	}
	return "The replicas stopped at different batches. " + r.adviseKeeping(all, mine, mine)
}

// An adviser writes the steps that lead to a seal.
type adviser struct {
	*survey
	quorum  int    // quorum is the number of votes that the new epoch needs.
	self    string // self is the name of the command.
	changes string // changes repeats the flags of this host's vote.
	lines   []string
}

func (a *adviser) say(format string, args ...any) {
	a.lines = append(a.lines, fmt.Sprintf(format, args...))
}

// sealAgain adds the command that replaces a vote.
func (a *adviser) sealAgain(arguments string) {
	a.say("  %s recover seal --again%s%s >NAME.vote", a.self, arguments, a.changes)
}

// adviseKeeping says how to seal a state that satisfies the rule. about is the quorum's ballot if there is one, and
// otherwise mine, which may be nil.
func (r *recovery) adviseKeeping(all []*ballot, about, mine *ballot) string {
	a := &adviser{survey: r.survey(all, about), quorum: protocol.Quorum(about.next.NumReplicas()), self: r.names.Self}
	if mine != nil {
		a.changes = mine.words
	}
	a.askForVotes(about)

	targets := a.targets()
	best := firstTarget(targets, a.isCredible)
	switch {
	case best != nil && len(ownersOf(best.holders)) <= a.f() && a.isIntact() && len(a.missing()) > 0:
		a.say("The missing votes are needed to check the claims of %s. A host without data votes for any survivor's copy.",
			nameReplicas(ownersOf(best.holders), "and"))
		a.restart()
	case best != nil && len(best.objectors) > 0:
		a.dispute(best, r.Index)
	case best != nil && (len(best.agreed) < a.quorum || len(best.misled) > 0):
		a.converge(best)
	default:
		a.say("These votes do not lead to a state with all of the requests.")
		a.restart()
		a.say(`Otherwise see "Too many lost disks" and "Two histories" in docs/recovery.md.`)
	}

	// Nobody should be tempted to accept a loss if it is enough to vote again.
	votingSuffices := best != nil && len(best.objectors) == 0 &&
		len(best.agreed) < a.quorum && len(ownersOf(best.holders)) >= a.quorum
	if !votingSuffices {
		a.drop(targets, len(votersOf(all, about)) >= a.quorum, mine != nil && mine.matches(about))
	}
	if r.here != "" {
		a.say("On this host, each command also needs%s", r.here)
	}
	a.say(`See "If the votes differ" in docs/recovery.md`)
	return strings.Join(a.lines, "\n")
}

// askForVotes names the votes that could settle the matter without any further step.
func (a *adviser) askForVotes(about *ballot) {
	if missing := a.missing(); len(missing) > 0 {
		a.say("There is no vote from %s. Go on only if you cannot get a credible one from a replica's own data.",
			nameReplicas(missing, "or"))
	}

	for _, b := range a.latest {
		if b.plan != about.plan && b.reach.executed == about.reach.executed {
			a.say("Replica %d has voted for other changes. Everybody needs the same flags.", b.replica)
		}
		if b.tail == nil && b.reach.accepted > b.reach.committed {
			a.say("Replica %d has voted with release 0.5, which drops accepted batches. "+
				"It may be enough to repeat its vote with this release and --again.", b.replica)
		}
	}
}

// converge says how to get a quorum of votes for a target that satisfies all claims.
func (a *adviser) converge(t *target) {
	limit := fmt.Sprintf(" --up-to %d", t.last)
	if len(t.misled) == 0 {
		a.say("No vote shows an answered request after batch %d.", t.last)
	} else {
		a.say("The data borrowed by %s has batches that no survivor's vote claims, and the steps below drop them. "+
			"Unless you distrust its supplier, get that member's vote first.", nameReplicas(t.misled, "and"))
	}

	ready := ownersOf(t.pending())
	if len(ready) > 0 {
		a.say("On %s, run:", nameReplicas(ready, "and"))
		a.sealAgain(limit)
	}
	if slices.ContainsFunc(t.pending(), func(b *ballot) bool { return b.reach.origin == ownData && b.testimony == nil }) {
		a.say("A host with release 0.6 or earlier must upgrade first, or it may refuse that command.")
	}
	for _, b := range t.agreed {
		ready = append(ready, b.replica)
	}

	if len(ready) < a.quorum || len(t.misled) > 0 {
		slices.Sort(ready)
		a.borrow(t, ready, limit)
	}
	a.say("Then exchange the new votes, and finish. If a member does not do its part, leave its vote out.")
}

// borrow tells the replicas that are not ready to vote for a copy, and says whom they would be trusting.
func (a *adviser) borrow(t *target, ready []int, limit string) {
	owners := ownersOf(t.holders)
	a.say("On every host except %s, get a copy of the data directory of %s, and run:",
		nameReplicas(ready, "and"), nameReplicas(owners, "or"))
	a.sealAgain(" COPY --borrowed" + limit)

	if len(owners) > a.f() {
		a.say("Send that vote only if %d of those replicas vote for the same state, so that you trust none of them "+
			"alone. Otherwise try another copy.", a.f()+1)
	} else {
		a.say("This means trusting %s with whatever the command cannot verify, which it reports before you send the vote.",
			nameReplicas(owners, "and"))
	}
	if a.isIntact() {
		a.restart()
	}
}

// dispute explains claims that no eligible state satisfies. Votes cannot show who is right, but the operators can.
func (a *adviser) dispute(t *target, self int) {
	objectors := nameReplicas(t.objectors, "and")
	others := slices.DeleteFunc(ownersOf(t.holders), func(i int) bool { return slices.Contains(t.objectors, i) })
	a.say("Too few members can confirm and supply the batches of %s.", objectors)
	a.say(`If replicas have begun again, or were reset to snapshots, see "Two histories" in docs/recovery.md.`)

	if slices.Contains(t.objectors, self) {
		a.say("Tell the other operators that this host's data has requests which theirs lacks.")
	} else if len(others) > 0 {
		a.say("Only if you trust %s never to have lost their data or been reset, leave out the vote of %s, and finish. "+
			"That discards those batches without another warning.",
			nameReplicas(others, "and"), objectors)
	}
	if a.isIntact() {
		a.restart()
	}
}

// restart recommends the one remedy that needs no trust at all, because running replicas verify what they fetch.
func (a *adviser) restart() {
	a.say("If a quorum has its data, no replica has begun again or been reset, and nobody has finished, you can " +
		"instead start the replicas, let them catch up, and stop them. Everybody then runs:")
	a.sealAgain("")
}

// drop names the last resort.
func (a *adviser) drop(targets []*target, hasQuorum, agrees bool) {
	const lastResort = "To drop the requests instead, although they may have been answered, "
	t := firstTarget(targets, func(t *target) bool { return len(t.holders) >= a.quorum && len(t.objectors) > 0 })
	switch {
	case hasQuorum && agrees:
		a.say(lastResort + "add --accept-loss.")
	case hasQuorum:
		a.say(lastResort + "add --fetch --accept-loss.")
	case t != nil:
		a.say(lastResort+"those that have more than %d batches run this, and everybody finishes with --accept-loss:", t.last)
		a.sealAgain(fmt.Sprintf(" --up-to %d --accept-loss", t.last))
	}
}

// nameReplicas returns a phrase such as "replica 0, 1 or 3", or "replicas 0 and 1". There must be at least one.
func nameReplicas(replicas []int, conjunction string) string {
	var names []string
	for _, i := range replicas {
		names = append(names, strconv.Itoa(i))
	}

	last := len(names) - 1
	if last == 0 {
		return "replica " + names[0]
	}

	noun := "replica"
	if conjunction == "and" {
		noun = "replicas"
	}
	return fmt.Sprintf("%s %s %s %s", noun, strings.Join(names[:last], ", "), conjunction, names[last])
}
