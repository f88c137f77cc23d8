package command

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/offline"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

func (p *program) recoverFinishCommand() *cobra.Command {
	r := &recovery{program: p}
	cmd := &cobra.Command{
		Use:   "finish FILE...",
		Short: "Check the organisations' votes, and switch this host to the new epoch",
		Long: `finish needs a quorum of votes that match this host's. If it cannot finish, it says what
to run. The files may be saved emails. It updates the configuration, puts the new data
directory in place, and keeps the previous ones under names that end in .old-N.

Pass every vote that you have received. If one of them, or this host's data, shows that a
seal would drop answered requests, finish changes nothing unless the votes are for a
rollback, and you add --accept-loss.`,
		Args: cli.Args(1, math.MaxInt, "the files with the votes"),
	}
	start := cmd.Flags().Bool("start", false, "then run the replica")
	fetch := cmd.Flags().Bool("fetch", false, "follow a quorum without a matching vote, and fetch the state from it")
	defineAcceptLoss(cmd, &r.acceptLoss)
	return r.bind(cmd, func(files []string) error {
		if err := r.finish(files, *fetch); err != nil || !*start {
			return err
		}

		if err := r.host.checkUser(); err != nil {
			return err
		}
		if user := serviceUser(r.live); user != nil {
			r.names.Notef(r.stderr, "warning: the replica now runs as root, and writes files that user %d cannot read; "+
				"give %s back to that user before you start it as a service", user.Uid, r.live)
		}
		r.indexGiven = true
		p.stopPacing() // The replica paces the collector itself.
		return p.serve(&r.options)
	})
}

func (r *recovery) finish(files []string, fetch bool) error {
	mine := r.pendingVote()
	if mine == nil && !fetch {
		return fmt.Errorf(`this host has no pending vote that it can read in %s. If it has finished already, start the `+
			`replica; otherwise run "recover seal" or "recover restore" first, or add --fetch`, filepath.Dir(r.staged))
	}
	all, err := r.readBallots(files)
	if err != nil {
		return err
	}
	if mine != nil {
		if err := r.recordPending(mine); err != nil {
			return err
		}
		all = append(all, mine)
	}

	won, err := r.count(all, mine, fetch)
	if err != nil {
		return err
	}
	keep, err := r.judge(all, won, mine, fetch)
	if err != nil {
		return err
	}

	next := won.next
	if mine != nil && mine.plan == won.plan {
		next.Nodes = mine.pending.Nodes
	} else {
		r.compareWithFile(next, &offline.Sealed{})
	}

	hasState := mine != nil && mine.matches(won)
	if err := r.install(won, keep, hasState); errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w; repeat the command as a user who may replace %s and the data, such as root", err, r.config)
	} else if err != nil {
		return err
	}

	if hasState {
		r.names.Notef(r.stderr, "put the new state in %s", r.live)
	} else {
		r.names.Notef(r.stderr, "the replica will fetch the new state into %s", r.live)
	}
	fmt.Fprintf(r.stdout, "Replica %d is ready to start in epoch %d. Send %s to your administrator, proxies and "+
		"clients.\nIf a replica's key or host has changed, Prometheus and curl need a new cluster.crt: run "+
		"\"%s certs cluster.crt\" once the cluster is up.\n",
		r.Index, next.Epoch, r.config, r.names.Other)
	if r.host.service != nil {
		fmt.Fprintln(r.stdout, "Start the replica with: systemctl start pbftd")
	}
	if hasState {
		r.warnOfLapsedKeys()
	}
	return r.emit(clusterAsJSON(r.config, next))
}

// judge applies the rules. If this host may finish with won, it returns the log that the host then answers for.
// Otherwise, and if won is nil, the error gives the remedy.
func (r *recovery) judge(all []*ballot, won, mine *ballot, fetch bool) (keep *offline.Tail, err error) {
	about := cmp.Or(won, mine)
	if err := r.useRecordOf(about.plan.Cluster); err != nil {
		return nil, err
	}

	switch {
	case won == nil:
	case r.Index < 0 || r.Index >= len(won.next.Nodes) || won.next.Nodes[r.Index].Removed:
		return nil, fmt.Errorf("the votes are for a cluster without replica %d, so this host has nothing to finish", r.Index)
	case r.hasReached(won.plan): // A replica must not forget what it has voted for in an epoch.
		return nil, fmt.Errorf("the votes are for epoch %d, but %s has already reached epoch %d. If the cluster has run "+
			"since the votes were cast, everybody must vote again. If this host has finished alone, see \"If the others "+
			"have given up\" in docs/recovery.md", won.plan.Epoch, r.live, r.held.Epoch)
	}

	c, err := r.tally(all, won, mine)
	if err != nil {
		return nil, err
	}
	c.Fetch = fetch
	ruling := c.Decide()
	if other := r.otherRestore(all, mine); won == nil && other != nil {
		return nil, fmt.Errorf("a quorum has voted for a restore under another cluster id, and nothing was changed. "+
			"To join it, only this host votes again, with their backup and flags:\n  %s recover restore BACKUP --id %x%s "+
			">NAME.vote", r.names.Self, other.plan.Cluster[:], r.here)
	}
	if ruling.Remedy != offline.Finish {
		return nil, r.refuse(c, ruling, r.latestOfMembers(all, about, mine), about, mine)
	}

	voters := votersOf(all, won)
	survived := slices.ContainsFunc(voters, func(b *ballot) bool { return b.reach.origin != fetchedData })
	if !survived && !r.acceptLoss {
		return nil, errors.New("every vote for this state rests on a replica that lost its data, and no survivor " +
			"confirms it: add a survivor's vote, or, if there is none, --accept-loss")
	}

	if mine != nil && mine.matches(won) {
		if err := r.reviewAgain(mine); err != nil {
			return nil, err
		}
	}

	r.warnOfOwnDamage()
	r.reportTrust(c, voters)
	r.warnOfRevivals(r.latestOfMembers(all, won, mine), voters, won, mine)
	r.warnOfMissingRollback(c, won, ruling.Losses)
	if len(ruling.Losses) > 0 {
		fmt.Fprintln(r.stderr, "warning:", describeLosses(ruling.Losses))
	}
	return ruling.Keep, nil
}

// otherRestore returns a vote of a quorum that restores under another id than this host, or nil. Each restore without
// --id draws a new one.
func (r *recovery) otherRestore(all []*ballot, mine *ballot) *ballot {
	if mine == nil || !mine.plan.restores() {
		return nil
	}

	for _, b := range all {
		members := slices.DeleteFunc(votersOf(all, b), func(o *ballot) bool { return !o.isFromMemberOf(r.own) })
		sameBackup := b.plan.restores() && b.plan.Of == mine.plan.Of
		if sameBackup && b.plan.Cluster != mine.plan.Cluster && len(members) >= protocol.Quorum(r.own.NumReplicas()) {
			return b
		}
	}
	return nil
}

// refuse returns the error for a ruling that keeps this host from finishing. latest holds each member's last vote.
func (r *recovery) refuse(c *offline.Count, ruling offline.Ruling, latest []*ballot, about, mine *ballot) error {
	a := &adviser{recovery: r, count: c, ruling: ruling, about: about.plan.rollbackPlan}
	latest = slices.DeleteFunc(latest, func(b *ballot) bool { return b.plan.Cluster != about.plan.Cluster })
	a.joint = r.jointRollback(latest)
	a.anyRollsBack = slices.ContainsFunc(latest, func(b *ballot) bool { return b.plan.rollsBack() })
	if mine != nil {
		a.voted = mine.pending
	}
	if mine != nil && r.held.Committed > mine.pending.Committed {
		r.warnAll([]string{fmt.Sprintf("the replica has gone on from batch %d to %d since it voted, so its vote is out "+
			"of date. Voting again, and collecting the others' latest votes, may be all that it takes",
			mine.pending.Committed, r.held.Committed)})
	}
	return a.advise(!about.plan.restores() && about.reach.origin != importedData)
}

// readBallots returns the valid ballots in some files. It skips the others, so that no party can block a recovery.
func (r *recovery) readBallots(files []string) (all []*ballot, err error) {
	for _, name := range files {
		text, err := cli.ReadInput(name, r.stdin, founding.MaxFile)
		if err != nil {
			return nil, err
		}

		blocks := keys.Blocks(text)
		var votes [][]keys.Block
		for i, block := range blocks {
			if block.Type == ballotType {
				votes = append(votes, blocks[i:])
			}
		}
		if len(votes) == 0 {
			r.ignore("%s, which has no vote; its sender's command may have failed", name)
		}
		if len(votes) > 4*config.MaxNodes {
			r.ignore("%s, which has %d votes, although a file may have at most %d", name, len(votes), 4*config.MaxNodes)
			continue
		}

		for _, vote := range votes {
			if b, err := readVote(vote, r.own); err != nil {
				r.ignore("a vote in %s, which was edited or damaged: %.200v", name, err)
			} else {
				b.source = name
				all = append(all, b)
			}
		}
	}
	return all, nil
}

func (r *recovery) ignore(format string, args ...any) {
	r.warnAll([]string{"ignoring " + escape.Printable(fmt.Sprintf(format, args...))})
}

// count returns the latest ballot on which a quorum agrees, with the votes in its configuration. If there is none, it
// returns nil, unless fetch is set. Anybody can make up a plan with keys of their own, so a plan that this host has not
// voted for also needs a quorum of the keys in this host's file.
func (r *recovery) count(all []*ballot, mine *ballot, fetch bool) (won *ballot, err error) {
	var astray *ballot
	for _, b := range all {
		if !fetch && !b.matches(mine) {
			fmt.Fprintln(r.stderr, escape.Printable(fmt.Sprintf("the vote of replica %d in %s differs: %s; %v",
				b.replica, b.source, b.against(mine), b.reach)))
		}

		voters := votersOf(all, b)
		strangers := func(o *ballot) bool { return !o.isFromMemberOf(r.own) }
		known := len(slices.DeleteFunc(slices.Clone(voters), strangers))

		same := mine != nil && b.plan == mine.plan
		switch {
		case len(voters) < protocol.Quorum(b.next.NumReplicas()):
		case !fetch && b.plan.Cluster != mine.plan.Cluster:
		case !same && known < protocol.Quorum(r.own.NumReplicas()):
		case !same && !r.leadsOn(b.plan, mine):
			astray = b
		case won == nil:
			won = b
		case b.plan.Cluster != won.plan.Cluster || (b.plan.Epoch == won.plan.Epoch && !b.matches(won)):
			return nil, errors.New("the votes are from two attempts that each have a quorum: pass only those of the last")
		case b.plan.Epoch > won.plan.Epoch:
			won = b
		}
	}

	if won == nil && fetch && astray != nil {
		return nil, fmt.Errorf("a quorum has voted for epoch %d of cluster %x, but that does not follow the cluster in %s. "+
			"Either these votes are from an earlier recovery, so ask for the latest, or this host has missed one: then get "+
			"another host's file, and move the data away (\"If you missed a recovery\" in docs/recovery.md)",
			astray.plan.Epoch, astray.plan.Cluster[:], r.config)
	}
	if won == nil && fetch {
		return nil, fmt.Errorf("fewer than %d of the replicas in %s agree on its successor: ask for the missing votes, "+
			"or vote on this host too. If no vote is missing, that file lacks the voters' current keys; see "+
			"\"If you missed a recovery\" in docs/recovery.md", protocol.Quorum(r.own.NumReplicas()), r.config)
	}
	if won != nil {
		r.announce(won, votersOf(all, won))
	}
	return won, nil
}

// leadsOn reports whether a plan comes after the cluster in this host's file, so that its votes cannot be left over
// from an earlier recovery. mine may be nil.
func (r *recovery) leadsOn(p plan, mine *ballot) bool {
	switch {
	case p.Cluster == r.own.ClusterID:
		return p.Epoch >= r.own.Epoch
	case p.Of == r.own.ClusterID:
		return true
	case mine != nil && p.Cluster == mine.plan.Cluster && p.Of == mine.plan.Of: // The operator has chosen this restore.
		return true
	}

	// A backup of a former cluster may be restored again, and only the time tells that from an abandoned attempt.
	isAgain := slices.Contains(r.own.FormerIDs, p.Of) && !slices.Contains(r.own.FormerIDs, p.Cluster)
	return isAgain && p.rollsBack() && p.time().After(r.lastRollback())
}

// announce names the voters of a quorum, and lists their votes in the configuration of won.
func (r *recovery) announce(won *ballot, voters []*ballot) {
	var replicas []int
	var details string
	for _, b := range voters {
		replicas = append(replicas, b.replica)
		details += fmt.Sprintf("  replica %d: %v\n", b.replica, b.reach)
		won.next.Sealed = append(won.next.Sealed, b.vote)
	}
	slices.Sort(won.next.Sealed)
	fmt.Fprintf(r.stderr, "the replicas %v agree on state %s\n%s", replicas, won.state.State.Hex(), details)
}

func (b *ballot) matches(o *ballot) bool { return b.plan == o.plan && b.state == o.state }

// against says how a ballot differs from this host's.
func (b *ballot) against(mine *ballot) string {
	lines := difference(mine.next, b.next)
	lines = slices.DeleteFunc(lines, func(s string) bool { return strings.HasPrefix(s, "warning: ") })
	switch {
	case b.plan.Cluster != mine.plan.Cluster || b.plan.Epoch != mine.plan.Epoch:
		return fmt.Sprintf("it is for epoch %d of cluster %x", b.plan.Epoch, b.plan.Cluster[:])
	case b.plan.Settings == mine.plan.Settings && b.plan.rollbackPlan != mine.plan.rollbackPlan:
		return b.plan.against(mine.plan.rollbackPlan)
	case b.plan != mine.plan:
		if b.plan.rollbackPlan != mine.plan.rollbackPlan {
			lines = append(lines, "besides, "+b.plan.against(mine.plan.rollbackPlan))
		}
		return "it was made with other flags, and compared with this host's vote it would: " + strings.Join(lines, "; ")
	}
	return "it is for another state, " + b.state.State.Hex()
}

var errUnusableState = errors.New("the state that this host has prepared no longer opens, so vote again")

// install switches the host to the epoch of won. The file goes first, because the old data refuses to start under it.
// Unless useStaged is set, the replica is left without data. An interrupted call can be repeated.
func (r *recovery) install(won *ballot, keep *offline.Tail, useStaged bool) error {
	next := won.next
	if useStaged { // Days may have passed since the vote. A replica refills damaged history by itself.
		if _, err := offline.Examine(r.staged, io.Discard); err != nil && !errors.Is(err, execution.ErrHistory) {
			return fmt.Errorf("%w: %w", errUnusableState, err)
		}
	}

	unlock := func() {}
	if exists(r.live) {
		lock, err := file.Lock(filepath.Join(r.live, "LOCK"))
		if err != nil {
			return fmt.Errorf("the replica must be stopped first: %w", err)
		}
		unlock = sync.OnceFunc(func() { _ = lock.Close() })
		defer unlock()
	}

	changed, err := cli.ChangedKeys(r.own, next)
	if err == nil && len(changed) > 0 {
		if _, err := cli.KeepOriginal(r.config); err != nil {
			return err
		}
		_, kept := cli.FormerVersions(r.config)
		if err = cli.CopyFile(r.config, kept); err == nil {
			r.names.Notef(r.stderr, "kept the previous file as %s, which verifies older receipts and backups", kept)
			err = cli.WriteConfig(r.config, changed, next, func(w string) { r.warnAll([]string{w}) })
		}
	}
	if err != nil {
		return err
	}

	// The new file must be on the disk before the directories change places.
	written, _ := filepath.EvalSymlinks(r.config) // The file has just been read.
	if err := file.OS().SyncDir(filepath.Dir(written)); err != nil {
		return err
	}

	// The record takes the place of the log that is about to be moved away.
	if err := r.record.finish(won, keep); err != nil {
		return err
	}
	_ = r.places.spread() // That directory may have the only record of other clusters. Faults are reported below.

	if disk, err := os.Readlink(r.live); err == nil {
		r.names.Notef(r.stderr, "warning: %s was a link to %s; to keep using that disk, move the new data there, "+
			"and link to it again", r.live, disk)
	}
	if exists(r.live) {
		// Windows cannot rename a directory with an open file in it, which also keeps a running replica's data in place.
		if platform.Windows {
			unlock()
		}

		_, kept := cli.FormerVersions(r.live)
		if err := os.Rename(r.live, kept); err != nil {
			return fmt.Errorf("%w; if it is a mount point, move its contents away, put those of %s in their place, "+
				"and start the replica", err, r.staged)
		}
		r.names.Notef(r.stderr, "kept the previous data as %s: never start it, and delete it once all is well", kept)
	}

	if useStaged {
		if err := os.Rename(r.staged, r.live); err != nil {
			return err
		}
		if err := file.OS().SyncDir(filepath.Dir(r.live)); err != nil {
			return err
		}
	}

	r.places.data = r.live
	if err := r.places.spread(); err != nil {
		r.warnAll([]string{fmt.Sprintf("%s: %v", recordNotSpread, err)})
	}
	return r.discard()
}
