package command

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/internal/offline"
)

// An adviser puts the remedy for a host that cannot finish into words.
type adviser struct {
	*recovery
	count  *offline.Count
	ruling offline.Ruling
	voted  pending // voted describes this host's vote, if it has one.
	lines  []string

	about        rollbackPlan // about is that of the quorum, or else that of this host.
	joint        rollbackPlan // joint is the rollback that all members can vote for.
	anyRollsBack bool
}

func (a *adviser) say(format string, args ...any) {
	a.lines = append(a.lines, fmt.Sprintf(format, args...))
}

// sayVote adds a command that votes in the epoch of the ruling.
func (a *adviser) sayVote(command string, rollback rollbackPlan) {
	a.say("  %s %s --epoch %d%s%s >NAME.vote", a.names.Self, command, a.ruling.Epoch, a.voted.Words, rollback.flags())
}

// jointIf returns the rollback that all members can vote for if one is wanted, and otherwise none.
func (a *adviser) jointIf(wanted bool) rollbackPlan {
	if wanted {
		return a.joint
	}
	return rollbackPlan{}
}

// sayFinish adds a command that finishes.
func (a *adviser) sayFinish(flags string) {
	a.say("  %s recover finish%s%s *.vote", a.names.Self, flags, a.here)
}

// advise returns the error for a ruling other than Finish. seals is false for a restore or an import.
func (a *adviser) advise(seals bool) error {
	c := a.count
	switch {
	case c.Won == nil:
		a.say("fewer than %d votes match this host's, including its own.", c.Quorum)
	case len(a.ruling.Losses) > 0:
		a.say("%s\nNothing was changed.", describeLosses(a.ruling.Losses))
	default:
		a.say("this host cannot finish yet, and nothing was changed.")
	}

	switch remedy := a.ruling.Remedy; {
	case remedy == offline.Fetch:
		a.follow(seals)
		return a.conclude()
	case remedy == offline.Collect:
		a.say("Ask for the missing votes.")
		return a.conclude()
	case remedy == offline.Raise:
		a.raise()
	case remedy == offline.RollBack:
		a.rollBack()
	case remedy == offline.Agree || !seals:
		a.agree()
	default:
		a.converge()
	}

	a.say("Then exchange the new votes, and finish. If a member does not do its part, leave its vote out.")
	if a.here != "" {
		a.say("On this host, each command also needs%s", a.here)
	}
	if len(a.ruling.Losses) > 0 && a.ruling.Remedy != offline.Raise && a.ruling.Remedy != offline.RollBack {
		a.lastResort()
	}
	return a.conclude()
}

// lastResort says how to give up the requests that the quorum's state lacks.
func (a *adviser) lastResort() {
	switch {
	case a.count.NeedsRollback(a.ruling.Losses):
		a.say("As a last resort, the requests can be dropped, although they may have been answered. For that, everybody " +
			"repeats the vote as a rollback, with the same time, and then finishes with --accept-loss:")
		a.sayVote(a.voted.command(), a.joint)
		return
	case a.count.Ordinary:
		a.say("If a quorum is already running without this host, the requests were never answered. Only then, run:")
	default:
		a.say("As a last resort, this drops the requests, although they may have been answered:")
	}
	a.sayFinish(a.fetchFlag() + " --accept-loss")
}

// rollBack says how to continue with a state that may lack answered writes.
func (a *adviser) rollBack() {
	if len(a.ruling.Losses) == 0 {
		a.say("Fewer than %d of the old voters have voted for this state from their own data, so it may lack answered "+
			"requests. If more of them have their data, ask for their votes.", protocol.Quorum(a.count.Voters))
	}
	a.say("Only a rollback may lose requests, because it keeps numbers from repeating and revoked keys from coming " +
		"back. Everybody votes again with the same --rollback, even those that have finished. This host runs:")
	a.sayVote(a.voted.command(), a.joint)
}

// agree says how to arrive at one plan.
func (a *adviser) agree() {
	if a.anyRollsBack && !a.about.rollsBack() {
		a.say("Another member has voted for a rollback. That is needed only if fewer than %d replicas have their data; "+
			"otherwise, wait for their votes.", protocol.Quorum(a.count.Voters))
	}
	if a.joint.Barred != "" {
		a.say("The command below bars every key that any vote bars. Its report names the clients that this revokes.")
	}
	a.say("Everybody needs the same flags, and in a restore or an import the same snapshot or backup. Agree on them. "+
		"Then everybody votes again with --epoch %d. If this host's were right, it runs:", a.ruling.Epoch)
	a.sayVote(a.voted.command(), a.jointIf(a.anyRollsBack))
}

func (a *adviser) conclude() error {
	return fmt.Errorf("%s\nSee \"If the votes differ\" in docs/recovery.md", strings.Join(a.lines, "\n"))
}

// fetchFlag returns the flag that this host needs to follow the quorum, if any.
func (a *adviser) fetchFlag() string {
	if c := a.count; c.Mine != nil && c.Mine.State == c.Won[0].State {
		return ""
	}
	return " --fetch"
}

func (a *adviser) follow(seals bool) {
	if seals && isUnconfirmed(a.count) {
		a.say("A quorum agrees on another state, but the votes do not show whether it continues this host's history. " +
			`If finish reports two histories on the other hosts, see "Two histories" in docs/recovery.md. ` +
			"Otherwise, follow the quorum by adding --fetch:")
	} else {
		a.say("A quorum agrees on another state. Only this host has more to do. To follow the quorum, add --fetch:")
	}

	if a.acceptLoss {
		a.sayFinish(" --fetch --accept-loss")
	} else {
		a.sayFinish(" --fetch")
	}
}

// raise says how to arrive at one epoch. If somebody has finished, another vote would split the quorum and could not be
// taken back, so that warning comes before the command.
func (a *adviser) raise() {
	c := a.count
	a.say("The votes are for different epochs, and no host can finish below its highest vote.")

	if len(a.ruling.Losses) > 0 {
		a.say(`Tell the others of this loss, and keep a copy of this host's data, which may be the only record of those ` +
			`requests. See "If requests would be lost" and "Two histories" in docs/recovery.md before you go on.`)
	}

	switch {
	case c.Won == nil:
	case c.Won[0].Epoch < c.Record.Epoch:
		a.say("This host has voted for epoch %d. First ask whether a quorum has already finished with epoch %d. If so, "+
			"get its configuration (\"If you missed a recovery\" in docs/recovery.md), and ignore the steps below.",
			c.Record.Epoch, c.Won[0].Epoch)
	default:
		a.say("First ask whether anybody has already finished with epoch %d. If so, do not vote again: "+
			"leave out the votes for later epochs, finish, and ignore the steps below.", c.Won[0].Epoch)
	}

	a.say("Those that have voted for an earlier epoch repeat their command with --epoch %d.", a.ruling.Epoch)
	if c.Mine != nil && c.Mine.Epoch < a.ruling.Epoch {
		a.say("This host runs:")
	} else {
		a.say("For example, they run:")
	}
	a.sayVote(a.voted.command(), a.about)
}

// converge says how to arrive at equal logs.
func (a *adviser) converge() {
	if a.seesTwoHistories() {
		a.say(`The cluster may have two histories, so read "Two histories" in docs/recovery.md before you start any ` +
			"replica. The steps below may keep the wrong history, and overwrite the other.")
	}

	c := a.count
	restarts := a.ruling.Remedy == offline.Restart
	if restarts {
		a.say("The replicas stopped at different batches, but a quorum has its data. " +
			"Unless somebody has finished, start the replicas, let them catch up, and stop them. Everybody then runs:")
		a.sayVote("recover seal", a.jointIf(a.about.rollsBack()))
	}

	// A quorum that agrees from its own data needs no lender, and must not be sent to whoever claims the most.
	if restarts && len(ownersOf(c.Won)) >= c.Quorum {
		a.say("That quorum may also leave the other votes out, provided that none of its hosts was reset to a snapshot.")
		return
	}

	lender := "a survivor"
	if v := a.ruling.Lender; v != nil {
		lender = "replica " + strconv.Itoa(v.Replica)
	}
	if restarts {
		a.say("A replica with a damaged log cannot run, so do not start them if a quorum would need it.")
		a.say("If they cannot run, the data of %s is the furthest. That host runs:", lender)
	} else {
		a.say("The replicas stopped at different batches, and the data of %s is the furthest. That host runs:", lender)
	}
	a.sayVote("recover seal", a.joint)
	a.say("The others get a copy of its data directory, and run this, with the same time:")
	a.sayVote("recover seal COPY", a.joint)
	a.say("If a host refuses that copy, try its data instead. If every copy is refused, take the one that needs " +
		"--accept-loss on the fewest hosts.")
}

// seesTwoHistories reports whether the logs contradict each other. The ruling says so only if it had a quorum's state
// to compare them with.
func (a *adviser) seesTwoHistories() bool {
	if a.count.Won != nil {
		return slices.ContainsFunc(a.ruling.Losses, func(l offline.Loss) bool { return l.Forked })
	}

	var logs []*offline.Tail
	for _, v := range a.count.Votes {
		logs = append(logs, v.Log)
	}

	// A vote lists only some batches, but this host can look up the others in its own data.
	own := cmp.Or(a.ownLog(a.own.ClusterID, logs...), a.count.Mine.Log)
	return slices.ContainsFunc(logs, func(log *offline.Tail) bool {
		_, diverges := own.Diverges(log)
		return diverges
	})
}
