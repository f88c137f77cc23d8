package command

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/offline"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
)

func (p *program) recoverSealCommand() *cobra.Command {
	r := &recovery{program: p}
	o := offline.SealOptions{}
	cmd := &cobra.Command{
		Use:   "seal [DIR]",
		Short: "Prepare the next epoch from a stopped replica's data, and print this host's vote",
		Long: `seal takes the state and the settings from this replica's data directory, or from DIR.
It checks that the result opens, reports what would change or be lost, and prints a vote
for the other organisations. The replica's data and configuration stay as they are until
"recover finish", so the disk needs room for a second copy of the data.

The state includes the batches that the replica has only accepted, because they may have
been answered. If it cannot, seal names their requests, and needs --accept-loss.

A host that has lost its data names a copy of a survivor's as DIR. seal verifies the copy
as far as it can, and says what you still have to trust.

A seal that may lose answered writes is a rollback, as that of a copy always is. It sets
a floor for numbers, voids the open proposals, and stops if a key that this host knows to
be revoked would come back. All hosts must then vote with the same --rollback.

Voting again is safe, because a different vote takes a higher epoch.`,
		Args: cli.Args(0, 1, "at most one directory"),
	}
	defineSealFlags(cmd, &o)
	defineAcceptLoss(cmd, &r.acceptLoss)
	r.defineRollback(cmd.Flags(), "vote for a rollback with this `TIME`, which the first voter gives as now")
	return r.bindVoting(cmd, func(args []string) (err error) {
		o.Dir = append(args, r.live)[0]
		if len(args) == 0 || offline.SameDirectory(o.Dir, r.live) {
			if err := r.checkHasData(); err != nil {
				return fmt.Errorf("%w. If this replica has lost its data, %s", err, offline.BorrowData)
			}
		}
		r.command = "recover seal"
		if len(args) > 0 {
			r.command += " " + escape.ShellWord(o.Dir)
		}
		if o.Dir, err = sealSource(o.Dir, o.Borrowed || !offline.SameDirectory(o.Dir, r.live)); err != nil {
			return err
		}
		if r.own.ClusterID, err = storage.SameCluster(o.Dir, r.own); err != nil {
			return err
		}
		r.completeRules(o.Dir)
		return r.seal(o)
	})
}

// completeRules gives the first file of a cluster without keys the version of the rules that the data in dir began
// with, if the file names none. Otherwise the seal would report a change, and could not follow the epochs of a copy.
func (r *recovery) completeRules(dir string) {
	if r.own.Keyed() || r.own.Epoch > 0 || !r.own.Omits(rules.RulesVersionName) {
		return
	}

	agreed, _ := storage.Agreed(dir) // The seal reports any damage.
	if first, err := config.ParseShared(r.own.ClusterID, config.EncodeValues(agreed)); err == nil && first.Epoch == 0 {
		r.own.RulesVersion = first.RulesVersion
	}
}

func defineSealFlags(cmd *cobra.Command, o *offline.SealOptions) {
	cmd.Flags().BoolVar(&o.Replay, "replay", false,
		"execute the batches after the last stable checkpoint again, even if a graceful stop saved them")
	cmd.Flags().BoolVar(&o.Borrowed, "borrowed", false,
		"the data comes from another replica, although it is in this replica's own directory")

	const upTo = "end the state with `BATCH`, unless later batches are known to be committed"
	cmd.Flags().Func("up-to", upTo, func(arg string) error {
		n, err := strconv.ParseUint(strings.TrimSpace(arg), 10, 64)
		if err != nil {
			return errors.New("it must be the number of a batch")
		}
		o.UpTo = &n
		return nil
	})
}

// sealSource returns the directory to seal, which dir may be a link to. A borrowed directory must contain only plain
// files, or its sender could make the seal copy this host's private key, or read from a device forever.
func sealSource(dir string, borrowed bool) (string, error) {
	target, _ := filepath.EvalSymlinks(dir) // If this fails, so does reading the directory.
	target = cmp.Or(target, dir)
	if !exists(target) {
		return "", fmt.Errorf("%s does not exist: name a replica's data directory, or a copy of one", dir)
	}
	if !borrowed {
		return target, nil
	}
	return target, filepath.WalkDir(target, func(name string, e os.DirEntry, err error) error {
		if err == nil && name != target && e.IsDir() && platform.IsClutter(e.Name()) {
			return filepath.SkipDir // It may be unreadable, and is not copied.
		}
		if err == nil && !e.IsDir() && !e.Type().IsRegular() {
			return fmt.Errorf("%q is a link or a special file, which no replica writes: ask for another copy", name)
		}
		return err
	})
}

// checkHasData returns an error if this replica's directory is missing or empty, or lacks a state.
func (r *recovery) checkHasData() error {
	if agreed, err := storage.Agreed(r.live); agreed == nil && err == nil {
		return fmt.Errorf("there is no data in %s; check the working directory and --data-dir", r.live)
	}

	if r.lacksState() {
		return fmt.Errorf("the state in %s is missing or incomplete", r.live)
	}
	return nil
}

// lacksState reports whether the state in this replica's directory could not be opened because files are missing.
func (r *recovery) lacksState() bool {
	opened := r.held.Cluster != crypto.ClusterID{}
	return !opened && errors.Is(r.damaged, fs.ErrNotExist)
}

// seal prepares the next epoch from the data in o.Dir, and votes for it.
func (r *recovery) seal(o offline.SealOptions) error {
	b := &ballot{plan: plan{Cluster: r.own.ClusterID, Of: r.own.ClusterID}}
	s, err := r.buildState(o, b)
	if err != nil {
		return err
	}

	b.reach = reach{origin: ownData, executed: s.Executed, committed: s.Executed + s.Lacks}
	b.reach.accepted = max(b.reach.committed, b.tail.Last())
	switch {
	case s.Fetched:
		b.reach.origin = fetchedData
	case !offline.SameDirectory(o.Dir, r.live) || r.held.Replica != r.Index:
		b.reach.origin = copiedData
	}

	dropsOwn := false
	if b.reach.origin != ownData {
		dropsOwn = r.compareWithOwnLog(o.Dir, b, s)
		r.warnOfOwnDamage()
	}
	if !dropsOwn || r.acceptLoss {
		if err := r.checkFirst(b, s); err != nil {
			return err
		}
	}
	r.warnOfOverlap(b.next, s)
	r.reportSeal(s)

	switch {
	case r.acceptLoss:
		b.pending.AcceptedLoss = dropsOwn || dropsBatches(s)
	case dropsOwn:
		return errors.Join(errDropsOwnLog, os.RemoveAll(s.Dir))
	case dropsBatches(s):
		return refuseLoss(s)
	}

	if err := r.reviewSeal(b, s, o.Dir); err != nil {
		return errors.Join(r.refuseRevivals(err), os.RemoveAll(s.Dir))
	}

	r.noteOwnFlags(o, b.reach.origin)
	commands := r.commandsForOthers(o)
	proofs, _ := storage.ReadProofs(o.Dir) // Without them, the report shows the addresses that this host loses.
	chain, _ := epochproof.ReadChain(new(crypto.NewReader(proofs)))
	if err := r.vote(b, s, chain, commands...); err != nil {
		return err
	}
	return r.emitSealed(s)
}

// reviewSeal compares a rollback with what this host knows. dir holds the data that it has sealed.
func (r *recovery) reviewSeal(b *ballot, s *offline.Sealed, dir string) error {
	outcome := offline.OutcomeOf(s)
	if outcome == nil {
		return nil
	}

	// The batches that the seal drops from a copy may hold revocations too.
	v := r.evidence(b.next, r.own)
	if dropsBatches(s) && !offline.SameDirectory(dir, r.live) {
		v.Found = append(v.Found, dir)
	}

	warnings, err := v.Review(outcome)
	r.warnAll(warnings)
	for _, warning := range warnings {
		s.Warnings += "warning: " + warning + "\n"
	}
	return err
}

// buildState seals the data in o.Dir into the staging directory, and adds the plan and the tail to b.
func (r *recovery) buildState(o offline.SealOptions, b *ballot) (*offline.Sealed, error) {
	o.Config = new(*r.own)
	o.Config.DataDir = filepath.Dir(r.staged)
	o.Current = r.own
	o.Index = r.Index
	o.StateMachine = r.appOrStandIn(r.own.StateMachine)
	if o.Borrowed && offline.SameDirectory(o.Dir, r.live) {
		r.held.Epoch = 0 // It is somebody else's word until the seal has verified it.
	}

	o.Next = new(func(epoch uint64, settings []byte) (_ *config.Config, keyFile string, err error) {
		if b.next, err = r.derive(&b.plan, r.own, epoch, settings); err != nil {
			return nil, "", err
		}
		return b.next, r.of(b.next, r.Index).KeyFile, nil
	})
	choose := func(end offline.End, settings []byte) (uint64, error) {
		if err := r.checkAge(o.Dir, end); err != nil {
			return 0, err
		}

		draft, err := r.derive(new(b.plan), r.own, 1, settings) // The epoch depends on the checkpoint interval.
		if err != nil {
			return 0, err
		}
		return r.chooseEpoch(r.own.ClusterID, end, draft.CheckpointInterval)
	}

	// Only a rollback bars keys, or looks at later records.
	planned := newRollbackPlan(cmp.Or(r.at, r.proposeTime(r.own.ClusterID)), r.bar)
	if !r.at.IsZero() || len(r.bar)+len(r.newer) > 0 {
		o.Rollback = planned.time()
	}

	s, tail, err := offline.Sealing{
		SealOptions: o, Live: r.live, ChooseEpoch: choose, AcceptLoss: r.acceptLoss,
		Proposal: planned.time(), Bar: planned.barred(),
	}.Seal()
	if err != nil {
		return nil, err
	}
	if offline.OutcomeOf(s) != nil {
		b.plan.rollbackPlan = planned
	}

	// A copy proves no commit before the epoch's first checkpoint, but the host's own log may show that it has begun.
	b.tail = tail
	begun := r.heldLog != nil && r.past.Complete(r.heldLog) == r.heldLog
	if tail.Epoch == r.past.Finished && !begun {
		b.tail = r.past.Complete(tail)
	}
	return s, nil
}

// checkAge refuses data from before this host's last recovery, unless the host has seen nothing happen since. In that
// case it may have finished with stale votes, and need the older data in order to join the next attempt.
func (r *recovery) checkAge(dir string, end offline.End) error {
	if end.Epoch >= r.own.Epoch {
		return nil
	}

	old := fmt.Sprintf("%s is from before epoch %d, with which %s begins", dir, r.own.Epoch, r.config)
	if kept := r.past.Log; kept == nil || r.past.Complete(r.heldLog) != kept {
		return fmt.Errorf(`%s; if this host has missed a seal, run "%s recover finish --fetch *.vote" with the others' `+
			"votes", old, r.names.Self)
	}
	r.warnAll([]string{old + "; if the cluster has run in that epoch, this state lacks all that it has answered since"})
	return nil
}

// compareWithOwnLog reports whether the state s, which is sealed from a copy in dir, lacks batches that this host may
// have answered. If so, it names them in s.
func (r *recovery) compareWithOwnLog(dir string, b *ballot, s *offline.Sealed) bool {
	own := r.ownLog(b.plan.Of, b.tail)
	if own == nil {
		return false
	}

	// A lender could hide a second history from this comparison, but only by giving up its own history.
	copied, _ := b.tail.Extended(dir, own)
	loss := offline.Loss{Batches: copied.LacksOwn(s.Executed, own)}
	if len(loss.Batches) == 0 {
		return false
	}

	_, loss.Forked = copied.Diverges(own)
	s.Warnings += "warning: " + describeLoss(loss) + "\n"
	return true
}

// warnOfOverlap adds a warning to s if a quorum of next need not share a correct host with a quorum of the old voters.
func (r *recovery) warnOfOverlap(next *config.Config, s *offline.Sealed) {
	old := r.oldVoters()
	members := setup.Members(next, nil)
	added := len(slices.DeleteFunc(slices.Clone(members), func(i int) bool { return slices.Contains(old, i) }))
	shared := protocol.Quorum(len(members)) - added - (len(old) - protocol.Quorum(len(old)))

	if shared < protocol.WeakQuorum(len(old)) {
		s.Warnings += "warning: the members change so much that the new quorum need not include a correct replica with " +
			"the last answers; finish with the votes of as many old members as you can, and keep the others stopped\n"
	}
}

// reportSeal tells the operator what starting the sealed state would change or lose.
func (p *program) reportSeal(s *offline.Sealed) {
	fmt.Fprintf(p.stderr, "the state contains the batches up to %d\n%s%s", s.Executed, s.Settings, s.Warnings)
	if s.Fetched {
		fmt.Fprintln(p.stderr, "warning: this state is from a replica that lost its data, and has only what that replica "+
			"has fetched since; a survivor's vote must confirm it")
	}
	if s.ChangedAt > 0 {
		fmt.Fprintf(p.stderr, "warning: %s; later answers may have changed too\n", s.Changed)
	}
	if s.Lacks > 0 {
		fmt.Fprintf(p.stderr, "warning: the state lacks %d later batches that were committed, "+
			"and their answered requests would be lost. But if this replica stopped with \"The cluster has two histories\", "+
			"those batches belong to the other history, and this is the state to keep "+
			"(see \"Two histories\" in docs/recovery.md)\n", s.Lacks)
	}
}

// noteOwnFlags records the flags with which this host has sealed, so that messages can show how to do so again. Those
// in r.words change the plan, so every host must give them.
func (r *recovery) noteOwnFlags(o offline.SealOptions, from origin) {
	if o.Replay {
		r.words = " --replay" + r.words
	}

	if from == fetchedData {
		r.command += " --borrowed"
	}
	if o.UpTo != nil {
		r.command += fmt.Sprintf(" --up-to %d", *o.UpTo)
	}
	if r.acceptLoss {
		r.command += " --accept-loss"
	}
	r.command += r.ownFlags()
}

// commandsForOthers returns the commands with which the other hosts can vote for the same state as this one.
func (r *recovery) commandsForOthers(o offline.SealOptions) []string {
	// Every host drops the batches above a limit. Any other loss depends on the host's data, so each decides for itself.
	var flags string
	if o.UpTo != nil {
		flags = fmt.Sprintf(" --up-to %d", *o.UpTo)
		if r.acceptLoss {
			flags += " --accept-loss"
		}
	}

	return []string{"recover seal" + flags, "recover seal COPY" + flags}
}

// dropsBatches reports whether a sealed state lacks batches that may have been answered.
func dropsBatches(s *offline.Sealed) bool { return s.Lacks > 0 || s.Undecided > 0 }

func defineAcceptLoss(cmd *cobra.Command, accept *bool) {
	cmd.Flags().BoolVar(accept, "accept-loss", false, "continue even if answered requests would be lost")
}

var errDropsOwnLog = errors.New("this host has not voted, because requests that it may have answered would be lost. " +
	"To keep them, seal this host's own data or, if that is lost, a fresh copy of a survivor's. " +
	`To give them up, as after "Two histories" in docs/recovery.md, repeat with --accept-loss`)

// refuseLoss deletes a sealed state that lacks batches, and returns the error for it.
func refuseLoss(s *offline.Sealed) error {
	refusal := fmt.Errorf("this host has not voted, because requests that may have been answered would be lost. Only "+
		`--accept-loss drops them. If a quorum can vote without this host, follow it with "recover finish --fetch". `+
		"Otherwise start the replica and let it catch up; if it cannot, %s", offline.BorrowData)
	return errors.Join(refusal, os.RemoveAll(s.Dir))
}
