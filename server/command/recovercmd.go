package command

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/offline"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// A recovery is one host's part in a seal or a joint restore (docs/internals/recovery.md). No configuration travels
// between the hosts: each derives the next one for itself, so it signs nothing that another party has written.
type recovery struct {
	*program
	restoration
	edits
	own          *config.Config // own is this host's configuration.
	live, staged string         // These are the replica's data directory, and the one that is to replace it.
	here         string         // here repeats, for a shell, the flags that have located the replica.
	command      string         // command repeats, for a shell, the command that votes, without the edits.
	acceptLoss   bool
	epoch        uint64 // epoch is the lowest epoch for which the operator wants to vote.
	raised       bool   // raised is set if this host votes for a later epoch than its data alone would lead to.
	lastPlan     plan   // lastPlan is that of the pending vote which a new one replaces.

	places recordPlaces
	past   *record // past is this host's record in the cluster of its configuration.
	record *record // record is that in the cluster which the votes are for. It differs from past in a restore.

	held    offline.Examination // held describes the live directory, as far as it is readable.
	heldLog *offline.Tail       // heldLog is the end of its log, or nil.
	damaged error               // damaged is nil if that directory exists, and at most its old history is damaged.
}

func (p *program) recoverCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Seal a stopped cluster, or restore a backup, together with the other organisations",
		Long: `Each organisation runs "recover seal" or "recover restore" on its own host, with the same
changes, and sends the vote that this prints to all others. Each then passes the votes
to "recover finish". Local settings are kept. See docs/recovery.md.`,
		RunE: func(*cobra.Command, []string) error {
			return cli.Misused(errors.New("recover needs one of the commands seal, restore and finish"))
		},
	}
	cmd.AddCommand(p.recoverSealCommand(), p.recoverRestoreCommand(), p.recoverFinishCommand())
	return cmd
}

// locatingFlags are the root command's flags that locate a replica.
var locatingFlags = []string{"config", "index", "key", "data-dir"}

// bind gives cmd the flags that locate a replica, and makes it call run once it has found this host's.
func (r *recovery) bind(cmd *cobra.Command, run func(args []string) error) *cobra.Command {
	root := pflag.NewFlagSet("", pflag.ContinueOnError)
	r.options.define(root)
	for _, name := range locatingFlags {
		cmd.Flags().AddFlag(root.Lookup(name))
	}

	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if err := r.locate(root); err != nil {
			return err
		}
		return run(args)
	}
	return cmd
}

// locate reads this host's configuration, and examines its replica's data.
func (r *recovery) locate(flags *pflag.FlagSet) (err error) {
	if err := r.readEnv(flags); err != nil {
		return err
	}
	for _, name := range locatingFlags {
		if flags.Changed(name) {
			r.here += " --" + name + " " + escape.ShellWord(flags.Lookup(name).Value.String())
		}
	}

	if r.own, err = r.loadConfig(); err != nil {
		return err
	}
	if !r.indexGiven && r.findIndex(r.own) != nil {
		if r.KeyFile != "" && !exists(r.KeyFile) {
			return cli.Misused(fmt.Errorf("the key file %s does not exist; if a secret manager provides it only while the "+
				"replica runs, put the key into a private directory in memory, and name it with --key (docs/keys.md)", r.KeyFile))
		}
		return cli.Misused(errors.New("the keys on this host do not tell which replica it runs: add -i INDEX"))
	}

	r.live, _ = r.own.LocateData(r.Index) // loadConfig has checked the path.
	r.staged = filepath.Join(filepath.Dir(r.live), "recovering", filepath.Base(r.live))
	r.held, r.heldLog, r.damaged = offline.ExamineLog(r.live)
	if errors.Is(r.damaged, file.ErrLocked) {
		return fmt.Errorf("the replica must be stopped first: %w", r.damaged)
	}
	if errors.Is(r.damaged, execution.ErrHistory) {
		r.damaged = nil
	}

	r.places = r.recordPlaces(r.own, r.Index)
	if r.held.Cluster != (crypto.ClusterID{}) && r.held.Replica != r.Index {
		r.places.data = ""
	}
	r.past, err = r.recordOf(r.own.ClusterID)
	return err
}

// recordOf returns this host's record in a cluster.
func (r *recovery) recordOf(cluster crypto.ClusterID) (*record, error) {
	found, err := loadRecord(r.places, r.own, cluster)
	if err == nil && found.unread != nil {
		r.warnAll([]string{fmt.Sprintf("cannot look up this host's earlier votes in its data directory, so only the "+
			"records outside it count: %v", found.unread)})
	}
	return found, err
}

// useRecordOf prepares to vote or to finish in a cluster.
func (r *recovery) useRecordOf(cluster crypto.ClusterID) (err error) {
	r.record = r.past
	if cluster != r.own.ClusterID {
		r.record, err = r.recordOf(cluster)
	}
	return err
}

// recordPending adds this host's pending vote to its record. Releases up to 0.7 have kept no record, and a container
// may have lost it.
func (r *recovery) recordPending(mine *ballot) error {
	if err := r.useRecordOf(mine.plan.Cluster); err != nil || mine.plan.Epoch <= r.record.Epoch {
		return err
	}
	return r.record.add(mine.plan.Epoch, mine.state.State)
}

// bindVoting is like bind, for the commands that vote.
func (r *recovery) bindVoting(cmd *cobra.Command, run func(args []string) error) *cobra.Command {
	r.define(cmd.Flags())
	defineEpoch(cmd, &r.epoch)
	return r.bind(cmd, func(args []string) error {
		return r.prepare(func() error { return run(args) })
	})
}

func defineEpoch(cmd *cobra.Command, epoch *uint64) {
	cmd.Flags().Uint64Var(epoch, "epoch", 0,
		"vote for epoch `N`, or for the first later one that this host can (default: the next)")
}

// prepare calls vote with an empty staging directory, in place of any earlier vote.
func (r *recovery) prepare(vote func() error) error {
	if mine := r.pendingVote(); mine != nil {
		// If the replica has fetched the state that an interrupted finish did not put in place, nothing is left to do.
		fetched := r.hasReached(mine.plan) && r.held.Committed >= mine.state.N && r.held.Committed != mine.pending.Committed
		if slices.Contains(r.own.Sealed, mine.vote) && !fetched {
			fmt.Fprint(r.stdout, mine.pending.text()) // The shell may just have emptied the file with this vote.
			return errors.New(`"recover finish" was interrupted on this host: run it again`)
		}
		if err := r.recordPending(mine); err != nil {
			return err
		}
		r.lastPlan = mine.plan
	}

	attempt := func() error {
		if err := r.discard(); err != nil {
			return err
		}
		return createFor(serviceUser(r.live), filepath.Dir(r.staged), vote)
	}

	// Only the finished state shows whether the vote repeats the last one, and so can keep its epoch.
	err := attempt()
	if !errors.Is(err, errVotedOtherwise) {
		return err
	}
	r.epoch = r.record.Epoch + 1
	if r.file == "-" {
		return errors.Join(fmt.Errorf("%w: repeat the command with --epoch %d", err, r.epoch), r.discard())
	}
	r.names.Notef(r.stderr, "this vote differs from this host's last one, so it is for epoch %d", r.epoch)
	return attempt()
}

// chooseEpoch returns the epoch of this host's vote in a cluster, for a state with the given checkpoint interval.
func (r *recovery) chooseEpoch(cluster crypto.ClusterID, end offline.End, interval int) (uint64, error) {
	if err := r.useRecordOf(cluster); err != nil {
		return 0, err
	}

	var reached uint64
	if r.own.ClusterID == cluster {
		reached = r.own.Epoch
	}
	if r.held.Cluster == cluster {
		reached = max(reached, r.held.Epoch)
	}

	epoch, err := r.record.ChooseEpoch(end, uint64(interval), reached, r.epoch)
	r.raised = epoch > end.Epoch+1
	return epoch, err
}

// checkFirst returns errVotedOtherwise if this host has voted for another state in the epoch of b.
func (r *recovery) checkFirst(b *ballot, s *offline.Sealed) error {
	if !r.record.Permits(b.plan.Epoch, s.State) {
		return errVotedOtherwise
	}
	return nil
}

// hasReached reports whether this host's data is in the epoch that a plan begins, or in a later one.
func (r *recovery) hasReached(p plan) bool {
	return r.held.Cluster == p.Cluster && r.held.Epoch >= p.Epoch
}

// discard deletes this host's vote and the directory that it has prepared.
func (r *recovery) discard() error {
	err := errors.Join(os.RemoveAll(r.staged+pendingSuffix), os.RemoveAll(r.staged))
	_ = os.Remove(filepath.Dir(r.staged)) // Another replica on this host may still need it.
	return err
}

func (p *program) recoverRestoreCommand() *cobra.Command {
	r := &recovery{program: p}
	cmd := &cobra.Command{
		Use:   "restore FILE [DIR]",
		Short: "Begin a new cluster from a backup",
		Long: `restore takes the state, the members and the settings from the backup FILE, which it
verifies with this host's configuration unless --from names another. It reports what
would change or be lost, and prints a vote. The first organisation omits --id, and sends
the others the backup and the command that restore then prints.

A restore is a rollback: it sets a floor for numbers, and voids the open proposals. If
this host knows that a key has been revoked or replaced since the backup, restore stops,
and prints the command that keeps the key out.

With DIR, which must be missing or empty, restore instead creates a whole cluster there,
with new keys for all replicas and for an additional administrator. That needs no votes,
but suits only a cluster that one party runs.

A FILE of - means standard input. If FILE is an increment, name all earlier backups of
its series with --base.`,
		Args: cobra.MatchAll(cli.NoDetachedValue("history"), cli.Args(1, 2, "a backup, and at most one directory")),
	}

	r.defineSources(cmd)
	id := cmd.Flags().BytesHex("id", nil, "the new cluster's `ID`, which must never have been used (default: random)")
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "with DIR, check and report everything, but create nothing")
	cmd.Flags().StringSliceVar(&r.hosts, "hosts", nil,
		"with DIR, one `HOST[:PORT],…` for each replica (default: all on this machine)")

	jointly := r.bindVoting(cmd, func(args []string) error {
		var planned plan
		_, _ = rand.Read(planned.Cluster[:]) // never fails
		putTimeInID(&planned.Cluster, cmp.Or(r.at, present()))
		copy(planned.Cluster[:], *id)
		if err := r.useRecordOf(planned.Cluster); err != nil {
			return err
		}
		if (*id != nil && len(*id) != len(planned.Cluster)) || r.knowsCluster(planned.Cluster) {
			return cli.Misused(fmt.Errorf("--id must be 64 hexadecimal digits that no cluster has used, got %x; to begin "+
				"another restore, leave out --id, and send the others the command that this prints", *id))
		}

		at, isDrawn := timeInID(planned.Cluster)
		if !isDrawn {
			at = r.proposeTime(planned.Cluster)
		}
		planned.rollbackPlan = newRollbackPlan(cmp.Or(r.at, at), r.bar)

		r.file = args[0]
		r.from = cmp.Or(r.from, r.config)
		return p.withBackup(&r.restoration, func(in *openBackup) error { return r.restore(planned, in) })
	}).RunE

	cmd.RunE = func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) == 2:
			return r.restoreAlone(cmd.Flags(), args[0], args[1])
		case r.dryRun || r.hosts != nil:
			return cli.Misused(errors.New("--dry-run and --hosts need a directory for the whole cluster; without one, " +
				`--address moves a replica, and nothing changes before "recover finish"`))
		}
		return jointly(cmd, args)
	}
	return cmd
}

// knowsCluster reports whether this host knows that a cluster has had an id. r.record must be that of the id.
func (r *recovery) knowsCluster(id crypto.ClusterID) bool {
	isInFile := id == r.own.ClusterID || slices.Contains(r.own.FormerIDs, id)
	return isInFile || r.held.Cluster == id || r.record.Finished > 0
}

// restoreAlone creates a whole cluster in dir from a backup.
func (r *recovery) restoreAlone(flags *pflag.FlagSet, backup, dir string) error {
	given := slices.DeleteFunc([]string{"id", "epoch", "index", "key", "data-dir"},
		func(name string) bool { return !flags.Changed(name) })
	for _, edit := range r.list {
		_, notKey := crypto.ParsePublicKey(edit.Value)
		switch {
		case edit.Name == "set":
			name, value, _ := strings.Cut(edit.Value, "=")
			r.changes = append(r.changes, config.Value{Name: name, Value: value})
		case edit.Name == "admin-key" || (edit.Name == "remove" && notKey == nil):
			r.adminEdits = append(r.adminEdits, edit)
		default:
			given = append(given, edit.Name)
		}
	}
	if len(given) > 0 {
		return cli.Misused(fmt.Errorf("--%s applies to one host's vote, so it cannot be used with a directory", given[0]))
	}

	named := flags.Changed("config")
	if err := cli.ReadEnv(flags, "config"); err != nil {
		return err
	}

	r.file = backup
	r.from = cmp.Or(r.from, r.config)
	own, err := r.otherConfigs(named)
	if err != nil {
		return err
	}

	err = r.withBackup(&r.restoration, func(in *openBackup) error {
		files := append([]*config.Config{in.from}, own...)
		in.evidence = r.evidenceIn(dataDirs(files), files...)
		return r.restoreCluster(&r.restoration, in, dir)
	})
	return r.explainRevivals(err, "nothing was created")
}

// otherConfigs returns the configurations that may be later than the backup's: that of -c, and the one in the working
// directory. A restore by one party needs neither, so they may be missing unless the operator has named them.
func (r *recovery) otherConfigs(named bool) (files []*config.Config, err error) {
	for _, name := range slices.Compact([]string{r.config, defaultConfig}) {
		if name == r.from {
			continue
		}

		switch file, err := config.Load(name); {
		case err == nil:
			files = append(files, file)
		case named && name == r.config:
			return nil, cli.BadConfig(err)
		case !errors.Is(err, os.ErrNotExist):
			r.warnAll([]string{fmt.Sprintf("cannot look for later revocations in %s: %v", name, err)})
		}
	}
	return files, nil
}

func (r *recovery) restore(planned plan, in *openBackup) error {
	h := in.head.Header
	planned.Of = h.Cluster
	settings := config.EncodeValues(h.Agreed)
	for _, e := range []*message.Epoch{h.Epoch, h.Next} {
		if e != nil && e.Settings != nil {
			settings = e.Settings
		}
	}
	epoch, err := r.chooseEpoch(planned.Cluster, offline.End{}, 0)
	if err != nil {
		return err
	}
	next, err := r.derive(&planned, r.own, epoch, settings)
	if err != nil {
		return err
	}
	if err := r.checkKeys(next, in); err != nil {
		return err
	}
	b := &ballot{plan: planned, next: next, reach: reach{
		origin:    backupData,
		executed:  h.State.N,
		committed: h.State.N,
		accepted:  h.State.N,
	}}
	if r.damaged == nil && r.held.Cluster == h.Cluster {
		b.reach.committed = max(h.State.N, r.held.Committed)
	}

	in.plan = planned.rollbackPlan
	in.evidence = r.evidence(next, in.from, r.own)
	next.DataDir = filepath.Dir(r.staged)
	done, err := in.restore(next, map[int]string{r.Index: r.of(next, r.Index).KeyFile})
	if err != nil {
		return r.refuseRevivals(err)
	}
	if err := r.checkFirst(b, done.Replicas[0]); err != nil {
		return err
	}
	fmt.Fprintf(r.stderr, "The new cluster begins with %s.\n%s\n", done.Backup, laterAnswersDropped)
	r.warnAll(slices.Concat(done.Differences, done.Warnings))

	bases := escape.ShellWord(strings.Join(r.bases, ","))
	r.command = r.describeRestore(next.ClusterID, escape.ShellWord(r.file), escape.ShellWord(r.from), bases)
	r.command += r.ownFlags()
	line := r.describeRestore(next.ClusterID, "BACKUP", "OLD-CONFIG", "EARLIER-BACKUPS")
	if err := r.vote(b, done.Replicas[0], h.Chain, line); err != nil {
		return err
	}
	return r.emitRestored(&r.restoration, in, done, nil)
}

// describeRestore returns the command that votes for this restore, with the given words for its files.
func (r *recovery) describeRestore(id crypto.ClusterID, backup, from, bases string) string {
	line := "recover restore " + backup + " --id " + hex.EncodeToString(id[:])
	if r.from != r.config {
		line += " --from " + from
	}
	if !r.history {
		line += " --history=false"
	} else if r.bases != nil {
		line += " --base " + bases
	}
	return line
}
