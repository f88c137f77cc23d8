package pbftd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/replica/offline"
	"github.com/pbft-go/pbft/server/storage"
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
been answered. If it cannot, seal names their requests, and needs --accept-loss. With
--up-to, that decision is left to finish, which can compare the votes.

A host that has lost its data names a copy of a survivor's as DIR, and adds --borrowed.
seal verifies the copy as far as it can, and says what you still have to trust.`,
		Args: cli.Args(0, 1, "at most one directory"),
	}
	defineSealFlags(cmd, &o)
	defineAcceptLoss(cmd, &r.acceptLoss)
	return r.bindVoting(cmd, func(args []string) (err error) {
		o.Dir = append(args, r.live)[0]
		if agreed, err := storage.Agreed(o.Dir); agreed == nil && err == nil && len(args) == 0 {
			return fmt.Errorf("there is no data in %s; check the working directory and --data-dir. If this replica has "+
				"lost its data, %s", o.Dir, offline.BorrowData)
		}
		if o.Dir, err = sealSource(o.Dir, o.Borrowed || !offline.SameDirectory(o.Dir, r.live)); err != nil {
			return err
		}
		if r.own.ClusterID, err = storage.SameCluster(o.Dir, r.own); err != nil {
			return err
		}
		return r.seal(o)
	})
}

// seal prepares the next epoch from the data in o.Dir, and votes for it.
func (r *recovery) seal(o offline.SealOptions) error {
	o.Config = new(*r.own)
	o.Config.DataDir = filepath.Dir(r.staged)
	o.Current = r.own
	o.Index = r.Index
	o.StateMachine = r.appOrStandIn(r.own.StateMachine)

	b := &ballot{plan: plan{Cluster: r.own.ClusterID, Of: r.own.ClusterID}}
	o.Next = new(func(epoch uint64, settings []byte) (_ *config.Config, keyFile string, err error) {
		if epoch <= r.own.Epoch { // Beginning an epoch twice would make the replica forget its votes.
			return nil, "", fmt.Errorf("%s is from before epoch %d, with which %s begins; if this host has missed a seal, "+
				"run \"%s recover finish --fetch *.vote\" with the others' votes", o.Dir, r.own.Epoch, r.config, r.names.Self)
		}
		if b.next, err = r.derive(&b.plan, r.own, epoch, settings); err != nil {
			return nil, "", err
		}
		return b.next, r.of(b.next, r.Index).KeyFile, nil
	})

	s, tail, err := offline.Attempt{SealOptions: o, Live: r.live, AcceptLoss: r.acceptLoss}.Seal()
	if err != nil {
		return err
	}

	b.tail = tail
	b.reach = reach{origin: ownData, executed: s.Executed, committed: s.Executed + s.Lacks}
	b.reach.accepted = max(b.reach.committed, tail.Last())

	limit := ""
	if o.UpTo != nil {
		limit = fmt.Sprintf(" --up-to %d", *o.UpTo)
		if r.acceptLoss {
			limit += " --accept-loss"
		}
	}
	commands := []string{"recover seal" + limit, "recover seal COPY --borrowed" + limit}
	if s.Fetched {
		b.reach.origin = fetchedData
	} else if !offline.SameDirectory(o.Dir, r.live) {
		b.reach.origin = copiedData
		commands = commands[1:]
	}

	dropsCommitted, dropsAccepted, err := r.compareWithHeld(b, s)
	if err != nil {
		return err
	}
	if !dropsCommitted { // A log from a history that the operator gives up says nothing about this one.
		b.testimony = r.ownTestimony(b.plan)
	}
	r.reportSeal(s)

	// Only the votes can show that the batches after --up-to were never answered, so finish judges those.
	undecided := s.Undecided > 0 || dropsAccepted
	b.provisional = undecided && !r.acceptLoss && o.UpTo != nil
	if !r.acceptLoss && dropsCommitted {
		return errors.Join(errDropsOwnHistory, os.RemoveAll(s.Dir))
	}
	if !r.acceptLoss && (s.Lacks > 0 || (undecided && !b.provisional)) {
		return refuseLoss(s)
	}

	if o.Replay {
		r.words = " --replay" + r.words
	}
	proofs, _ := storage.ReadProofs(o.Dir) // Without them, the report shows the addresses that this host loses.
	chain, _ := epochproof.ReadChain(new(crypto.NewReader(proofs)))
	if err := r.vote(b, s, chain, commands...); err != nil {
		return err
	}
	return r.emitSealed(s, false)
}

// compareWithHeld reports whether this host's own data has committed or accepted batches that may have been answered,
// and that the sealed log lacks. It adds them to the report s, and any later commit to the reach of b.
func (r *recovery) compareWithHeld(b *ballot, s *offline.Sealed) (committed, accepted bool, err error) {
	if r.held.Cluster != b.plan.Of {
		return false, false, nil
	}

	if r.held.Committed > b.reach.committed {
		b.reach.committed = r.held.Committed
		s.Warnings += fmt.Sprintf("warning: this host's own data goes on to batch %d, and those requests would be lost; "+
			"seal that data instead, unless the cluster has two histories (docs/recovery.md)\n", r.held.Committed)
		return true, false, nil
	}
	if r.heldLog == nil {
		return false, false, nil
	}

	held := r.heldLog.Log.Trimmed(0)
	kept, err := b.kept().Extended(s.Dir, held)
	if err != nil {
		return false, false, err
	}
	if n, found := kept.Diverges(held); found {
		s.Warnings += fmt.Sprintf("warning: this host has committed another batch %d than the copy, so its own requests "+
			"would be lost; either the copy has been altered, or the cluster has two histories (docs/recovery.md)\n", n)
		return true, false, nil
	}

	for _, line := range offline.NameRequests(b.tail.Omits(held)) {
		s.Warnings += "warning: the copy lacks this host's own " + line + "\n"
	}
	lacking := b.tail.Lacks(held)
	committed = len(lacking) > 0 && lacking[0].N <= held.Committed
	return committed, len(offline.NameRequests(lacking)) > 0, nil
}

// dropsBatches reports whether a sealed state lacks batches that may have been answered.
func dropsBatches(s *offline.Sealed) bool { return s.Lacks > 0 || s.Undecided > 0 }

func defineAcceptLoss(cmd *cobra.Command, accept *bool) {
	cmd.Flags().BoolVar(accept, "accept-loss", false, "continue even if answered requests would be lost")
}

var errDropsOwnHistory = errors.New("this host has not voted, because requests that it has committed would be lost. " +
	"To keep them, seal this host's own data. To give them up for the copy's history, repeat with --accept-loss")

// refuseLoss deletes a sealed state that lacks batches, and returns the error for it.
func refuseLoss(s *offline.Sealed) error {
	refusal := fmt.Errorf("this host has not voted, because requests that may have been answered would be lost. Only "+
		`--accept-loss drops them. If a quorum can vote without this host, follow it with "recover finish --fetch". `+
		"Otherwise start the replica and let it catch up; if it cannot, %s", offline.BorrowData)
	return errors.Join(refusal, os.RemoveAll(s.Dir))
}
