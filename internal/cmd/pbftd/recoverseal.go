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
	r, o := &recovery{program: p}, offline.SealOptions{}
	cmd := &cobra.Command{
		Use:   "seal [DIR]",
		Short: "Prepare the next epoch from a stopped replica's data, and print this host's vote",
		Long: `seal takes the state and the settings from this replica's data directory, or from DIR.
It checks that the result opens, reports what would change or be lost, and prints a vote
for the other organisations. The replica's data and configuration stay as they are until
"recover finish", so the disk needs room for a second copy of the data.

A host that has lost its data names a copy of a survivor's as DIR, and adds --borrowed.`,
		Args: cli.Args(0, 1, "at most one directory"),
	}
	defineSealFlags(cmd, &o.Replay, &o.Borrowed)
	defineAcceptLoss(cmd, &r.acceptLoss)
	return r.bindVoting(cmd, func(args []string) (err error) {
		o.Dir = append(args, r.live)[0]
		if agreed, err := storage.Agreed(o.Dir); agreed == nil && err == nil && len(args) == 0 {
			return fmt.Errorf("there is no data in %s; check the working directory and --data-dir. If this replica has "+
				"lost its data, %s", o.Dir, offline.BorrowData)
		}
		if o.Dir, err = sealSource(o.Dir, o.Borrowed); err != nil {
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
	o.Config, o.Current, o.Index, o.StateMachine = new(*r.own), r.own, r.Index, r.appOrStandIn(r.own.StateMachine)
	o.Config.DataDir = filepath.Dir(r.staged)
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
	s, err := offline.Seal(o)
	if err != nil {
		return err
	}
	b.reach = reach{ownData, s.Executed, s.Executed + s.Lacks, s.Executed + s.Lacks + s.Undecided}
	commands := []string{"seal", "seal COPY --borrowed"}
	if s.Fetched {
		b.reach.origin = fetchedData
	} else if !offline.SameDirectory(o.Dir, r.live) {
		b.reach.origin, commands = copiedData, commands[1:]
	}
	if r.held.Cluster == b.plan.Of && r.held.Committed > b.reach.committed {
		b.reach.committed = r.held.Committed
		s.Warnings += fmt.Sprintf("warning: this host's own data goes on to batch %d, and those requests would be lost; "+
			"seal that data instead, unless the cluster has two histories (docs/recovery.md)\n", r.held.Committed)
	}
	r.reportSeal(s)
	if b.reach.committed > s.Executed && !r.acceptLoss {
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

func defineAcceptLoss(cmd *cobra.Command, accept *bool) {
	cmd.Flags().BoolVar(accept, "accept-loss", false, "continue even if answered requests would be lost")
}

// refuseLoss deletes a sealed state that lacks committed batches, and returns the error for it.
func refuseLoss(s *offline.Sealed) error {
	return errors.Join(fmt.Errorf("this host has not voted, because the requests that were answered after batch %d would "+
		"be lost. Only --accept-loss drops them. To keep them, start the replica and let it catch up; if it cannot, %s",
		s.Executed, offline.BorrowData), os.RemoveAll(s.Dir))
}
