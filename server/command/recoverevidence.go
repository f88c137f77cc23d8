package command

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/offline"
)

// This file gathers what a host knows of the revocations that a rollback would undo, makes the operator choose, and
// reports who will have access.

// evidenceIn returns what the flags, some data directories and some configurations show.
func (f *rollbackFlags) evidenceIn(dirs []string, files ...*config.Config) offline.Evidence {
	v := offline.Evidence{Newer: f.newer, Files: files, Keep: f.keep, Now: time.Now}
	for _, dir := range dirs {
		// An earlier recovery, or the replica itself, may have set aside data that goes further.
		former, _ := cli.FormerVersions(dir)
		for _, place := range append([]string{dir}, former...) {
			v.Found = append(v.Found, place, filepath.Join(place, "damaged"))
		}
	}
	return v
}

// evidence returns what this host knows. files holds its configurations, and next is the one that it would vote for.
func (r *recovery) evidence(next *config.Config, files ...*config.Config) offline.Evidence {
	v := r.evidenceIn([]string{r.live}, files...)
	v.Last = r.lastRollback()
	v.Keep = r.chosenKeys(next)
	return v
}

// chosenKeys returns the keys that the operator has chosen to keep. --replica-key is such a choice too.
func (r *recovery) chosenKeys(next *config.Config) []string {
	keys := slices.Clone(r.keep)
	for _, i := range r.keyed {
		if i < len(next.Nodes) {
			keys = append(keys, next.Nodes[i].Key)
		}
	}
	return keys
}

// explainRevivals returns err, unless it is about keys that would come back. For those, it returns the choices and the
// command. outcome says what has not happened.
func (p *program) explainRevivals(err error, outcome string) error {
	found, ok := errors.AsType[*offline.RevivalError](err)
	if !ok {
		return err
	}

	var text, flags strings.Builder
	changesMembers := false
	for _, revival := range found.Revivals {
		flag := flagAgainst(revival)
		flags.WriteString(" " + flag)
		changesMembers = changesMembers || revival.Role != offline.Client
		fmt.Fprintf(&text, "%v\n  to keep it out:       %s\n  to let it come back:  --keep-key %s\n",
			revival, flag, escape.ShellWord(revival.Key))
	}

	if changesMembers {
		text.WriteString("First confirm each change of an administrator or a replica with its owner, and so must " +
			"everybody who is asked to add its flag.\n")
	}
	command := p.names.Self
	for _, arg := range p.args {
		command += " " + escape.ShellWord(arg)
	}
	return fmt.Errorf("keys that were revoked or replaced would come back, so %s\n%sTo keep all of them out, run:\n  %s%s",
		outcome, &text, command, &flags)
}

// refuseRevivals is like explainRevivals, for a command that votes.
func (r *recovery) refuseRevivals(err error) error {
	if _, ok := errors.AsType[*offline.RevivalError](err); !ok {
		return err
	}
	return fmt.Errorf("%w >NAME.vote\nEverybody needs the flags that keep keys out, so send the others the command that "+
		"your vote prints, even if they have voted already", r.explainRevivals(err, "this host has not voted"))
}

// flagAgainst returns the flag that keeps a key from coming back, for a shell.
func flagAgainst(r offline.Revival) string {
	switch {
	case r.Role == offline.Client:
		return "--bar-key " + escape.ShellWord(r.Key)
	case r.Role == offline.Replica && r.Successor != "":
		return "--replica-key " + escape.ShellWord(r.Name+"="+r.Successor)
	case r.Role == offline.Replica:
		return "--remove " + r.Name
	case r.Successor != "":
		return "--admin-key " + escape.ShellWord(r.Key+","+r.Successor)
	}
	return "--remove " + escape.ShellWord(r.Key)
}

// reviewAgain fails if the replica has gone on since this host voted for a rollback, and has revoked a key meanwhile.
func (r *recovery) reviewAgain(mine *ballot) error {
	if !mine.plan.rollsBack() || r.held.Committed <= mine.pending.Committed {
		return nil
	}

	v := r.evidenceIn([]string{r.live}, r.own)
	v.Keep = mine.pending.Kept
	if err := v.ReviewStaged(r.staged, mine.plan.Of, mine.reach.executed, mine.plan.barred()); err != nil {
		return fmt.Errorf("the replica has gone on since it voted, and %w\nNothing was changed. To vote again, run:\n  "+
			"%s %s%s%s%s >NAME.vote", err, r.names.Self, mine.pending.command(), mine.pending.Words,
			newRollbackPlan(present(), mine.plan.barred()).flags(), r.here)
	}
	return nil
}

// warnOfRevivals names the keys that come back with the state of a quorum, although this host's data or a member's vote
// says that they were revoked. Neither stops the host: a vote may lie, and the quorum can run without this host.
func (r *recovery) warnOfRevivals(latest, voters []*ballot, won, mine *ballot) {
	settled := map[string]bool{}
	for _, key := range won.plan.barred() {
		settled[key] = true
	}

	hasState := mine != nil && mine.matches(won)
	if !hasState && won.plan.rollsBack() { // Any other host has compared that state with its data before it voted.
		v := r.evidenceIn([]string{r.live}, r.own)
		if mine != nil {
			v.Keep = mine.pending.Kept
		}
		for _, revival := range v.Foresee(won.next, won.plan.Of, lastBatchOf(voters), won.plan.barred()) {
			settled[revival.Key] = true
			r.warnAll([]string{fmt.Sprintf("%v, but these votes bring it back. Once the cluster is up, %s",
				revival, r.repairFor(revival))})
		}
	}

	holders := sync.OnceValue(r.stagedHolders)
	for _, b := range latest {
		var unknown []string
		for _, key := range b.plan.barred() {
			if settled[key] {
				continue
			}

			if name, isHeld := holders()[key]; isHeld {
				r.warnAll([]string{fmt.Sprintf("replica %d has voted to bar the key %s of client %+q, which keeps its access. "+
					"If that operator confirms that the key was revoked, %s",
					b.replica, key, name, r.repairFor(offline.Revival{Role: offline.Client, Name: name}))})
			} else if !hasState {
				unknown = append(unknown, key)
			}
		}

		if len(unknown) > 0 {
			const most = 10 // A vote can bar thousands.
			r.warnAll([]string{fmt.Sprintf("replica %d has voted to bar keys that these votes do not, %d in all, such as %s. "+
				"If that operator confirms that they were revoked, an administrator looks them up with \"%s grants\", and "+
				"runs for each client:\n  %[4]s revoke NAME",
				b.replica, len(unknown), strings.Join(unknown[:min(len(unknown), most)], ", "), r.names.Other)})
		}
	}
}

// lastBatchOf returns the last batch of the old history in a quorum's state. The voters only claim it, so it takes the
// median, which the faulty ones cannot choose.
func lastBatchOf(voters []*ballot) uint64 {
	var claims []uint64
	for _, b := range voters {
		claims = append(claims, b.reach.executed)
	}
	slices.Sort(claims)
	return claims[len(claims)/2]
}

// stagedHolders returns the names of the clients in the state that this host has prepared, by their keys.
func (r *recovery) stagedHolders() map[string]string {
	grants, _ := offline.StagedGrants(r.staged) // A host that fetches needs no state, and install reports any damage.
	names := map[string]string{}
	for _, g := range grants {
		names[crypto.FormatPublicKey(g.Key[:])] = g.Name
	}
	return names
}

// repairFor says how to take a key away again in the running cluster.
func (r *recovery) repairFor(revival offline.Revival) string {
	switch revival.Role {
	case offline.Administrator:
		return fmt.Sprintf("the administrators propose their list without it:\n  %s member set admins=KEY,KEY,...",
			r.names.Other)
	case offline.Replica:
		return fmt.Sprintf("an administrator proposes the replica's current key:\n  %s member key %s %s",
			r.names.Other, revival.Name, escape.ShellWord(cmp.Or(revival.Successor, "KEY")))
	case offline.Client:
	}
	return fmt.Sprintf("an administrator runs:\n  %s revoke %s",
		r.names.Other, escape.Printable(escape.ShellWord(revival.Name)))
}

// reportRollback says what a rollback does, and who will have access. file is the new cluster's configuration.
func (p *program) reportRollback(w io.Writer, o *offline.Outcome, file string) {
	var text strings.Builder
	say := func(format string, args ...any) {
		text.WriteString(escape.Printable(fmt.Sprintf(format, args...)) + "\n")
	}

	because := ""
	if o.Doubt != "" {
		because = ", because " + o.Doubt
	}
	say("This is a rollback%s. Its time is %s, and its floor is %d.", because, offline.FormatTime(o.Time), o.Floor)
	p.describeNumbers(say, o, file)
	if len(o.Voided) > 0 {
		say("The open proposals become void: %s.", strings.Join(o.Voided, ", "))
	}
	for _, g := range o.Revoked {
		say(`Client %+q is revoked, because its key is barred; "%s grant" can give it a new one.`, g.Name, p.names.Other)
	}

	if o.Config.Signed() {
		say("These will have access. Check them, because a revocation that no voter remembers cannot be known:")
		owners := rules.ParseOwners(o.Config.Organisations)
		for _, key := range o.Config.Admins {
			say("  administrator %s", owners.Label(key))
		}
		for _, g := range o.Grants {
			say("  client %+q, with the rights %s and the key %s", g.Name, g.Rights, crypto.FormatPublicKey(g.Key[:]))
		}
	}
	_, _ = io.WriteString(w, text.String())
}

// describeNumbers says what becomes of etcd's revision and of the fencing numbers.
func (p *program) describeNumbers(say func(string, ...any), o *offline.Outcome, file string) {
	if o.Revision > o.OldRevision {
		say("etcd's revision rises from %d to %d, and is compacted, so clients that resume a watch read the keys again.",
			o.OldRevision, o.Revision)
	} else if o.Revision > 0 {
		say("warning: etcd's revision, %d, has no room to rise, so revisions will repeat; restart all of its clients",
			o.Revision)
	}
	if o.Config.StateMachine != "kv" || o.Config.RulesVersion < rules.KVAtomicSince { // Earlier rules have no locks.
		return
	}

	const counter = "COUNTER, such as lock/export/fence, with a key that may write there"
	client := p.names.Other + " -c " + escape.ShellWord(file)
	if o.HasSpaces { // The default is an administrator's key, which writes in no space.
		client += " --key HOLDER.pem"
	}
	if o.Config.RulesVersion >= rules.KVFloorSince {
		say("Locks continue from the floor. Only if a holder is too old to ask for that, stop it, and run this for its %s:",
			counter)
		say("  %s add COUNTER 1 --from-floor", client)
	} else {
		say("Under rules_version %d, fencing numbers would repeat. Before any holder of a lock starts, run this for its %s:",
			o.Config.RulesVersion, counter)
		say("  %s add COUNTER %d", client, o.Floor)
	}
}

// checkBars returns the warnings about keys that the plan cannot bar as the operator may expect.
func checkBars(p plan, next *config.Config) (warnings []string) {
	for _, key := range p.barred() {
		if slices.Contains(next.Admins, key) {
			warnings = append(warnings, fmt.Sprintf("--bar-key concerns only clients, so %s remains an administrator; "+
				"to change that, use --admin-key or --remove", key))
		}
	}
	if p.Barred != "" && !p.restores() && next.RulesVersion < rules.GuardedGrantsSince {
		warnings = append(warnings, fmt.Sprintf("under rules_version %d, a faulty replica could replay a lost grant of a "+
			"barred key; to prevent that, everybody adds --set rules_version=%d", next.RulesVersion, rules.Latest))
	}
	return warnings
}
