package pbftd

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/replica/offline"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/storage"
	"github.com/pbft-go/pbft/server/storage/file"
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

	held    offline.Examination // held describes the live directory, as far as it is readable.
	damaged error               // damaged is nil if that directory exists and is intact.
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

// bind gives cmd the root command's flags that locate a replica, and makes it call run once it has found this host's.
func (r *recovery) bind(cmd *cobra.Command, run func(args []string) error) *cobra.Command {
	root := pflag.NewFlagSet("", pflag.ContinueOnError)
	r.options.define(root)
	flags := []string{"config", "index", "key", "data-dir"}
	for _, name := range flags {
		cmd.Flags().AddFlag(root.Lookup(name))
	}
	cmd.RunE = func(_ *cobra.Command, args []string) (err error) {
		if err := r.readEnv(root); err != nil {
			return err
		}
		for _, name := range flags {
			if root.Changed(name) {
				r.here += " --" + name + " " + escape.ShellWord(root.Lookup(name).Value.String())
			}
		}
		if r.own, err = r.loadConfig(); err != nil {
			return err
		}
		if !r.indexGiven && r.findIndex(r.own) != nil {
			return cli.Misused(errors.New("the keys on this host do not tell which replica it runs: add -i INDEX"))
		}
		r.live, _ = r.own.LocateData(r.Index) // loadConfig has checked the path.
		r.staged = filepath.Join(filepath.Dir(r.live), "recovering", filepath.Base(r.live))
		r.held, r.damaged = offline.Examine(r.live, io.Discard)
		if errors.Is(r.damaged, file.ErrLocked) {
			return fmt.Errorf("the replica must be stopped first: %w", r.damaged)
		}
		return run(args)
	}
	return cmd
}

// bindVoting is like bind, for the commands that vote.
func (r *recovery) bindVoting(cmd *cobra.Command, run func(args []string) error) *cobra.Command {
	r.define(cmd.Flags())
	again := cmd.Flags().Bool("again", false, "discard this host's earlier attempt")
	return r.bind(cmd, func(args []string) error {
		mine, voted := r.pendingVote()
		if begun := mine != nil && slices.Contains(r.own.Sealed, mine.vote); begun || mine != nil && !*again {
			fmt.Fprint(r.stdout, ballotText(voted.Ballot)) // The shell may just have emptied the file with this vote.
			if begun {
				return errors.New(`"recover finish" was interrupted on this host: run it again`)
			}
			return errors.New(`this host has voted already, and has printed that vote again: continue with ` +
				`"recover finish", or add --again if no organisation has finished with that vote`)
		}
		if err := r.discard(); err != nil {
			return err
		}
		return run(args)
	})
}

// discard deletes this host's vote and the directory that it has prepared.
func (r *recovery) discard() error {
	err := errors.Join(os.RemoveAll(r.staged+pendingSuffix), os.RemoveAll(r.staged))
	_ = os.Remove(filepath.Dir(r.staged)) // Another replica on this host may still need it.
	return err
}

func (p *program) recoverSealCommand() *cobra.Command {
	r, o := &recovery{program: p}, offline.SealOptions{}
	cmd := &cobra.Command{
		Use:   "seal [DIR]",
		Short: "Prepare the next epoch from a stopped replica's data, and print this host's vote",
		Long: `seal takes the state and the settings from this replica's data directory, or from DIR.
It reports what would change or be lost, and prints a vote for the other organisations.
The replica's data and configuration stay as they are until "recover finish".`,
		Args: cli.Args(0, 1, "at most one directory"),
	}
	defineSealFlags(cmd, &o.Replay, &o.Borrowed)
	return r.bindVoting(cmd, func(args []string) (err error) {
		o.Dir = append(args, r.live)[0]
		if !exists(o.Dir) {
			return fmt.Errorf("%s does not exist; if the disk is lost, name a copy of a survivor's data directory, "+
				"and add --borrowed", o.Dir)
		}
		if o.Dir, err = sealSource(o.Dir, o.Borrowed); err != nil {
			return err
		}
		if r.own.ClusterID, err = storage.SameCluster(o.Dir, r.own); err != nil {
			return err
		}
		o.Config, o.Current, o.Index, o.StateMachine = new(*r.own), r.own, r.Index, p.appOrStandIn(r.own.StateMachine)
		o.Config.DataDir = filepath.Dir(r.staged)
		planned := plan{Cluster: r.own.ClusterID, Of: r.own.ClusterID}
		var next *config.Config
		o.Next = new(func(epoch uint64, settings []byte) (_ *config.Config, keyFile string, err error) {
			if epoch <= r.own.Epoch { // Beginning an epoch twice would make the replica forget its votes.
				return nil, "", fmt.Errorf("%s is from before epoch %d, with which %s begins", o.Dir, r.own.Epoch, r.config)
			}
			if next, err = r.derive(&planned, r.own, epoch, settings); err != nil {
				return nil, "", err
			}
			return next, r.of(next, r.Index).KeyFile, nil
		})
		s, err := offline.Seal(o)
		if err != nil {
			return err
		}
		if r.held.Cluster == planned.Cluster && r.held.Committed > s.Executed+s.Lacks {
			s.Warnings += fmt.Sprintf("warning: this host's own data goes on to batch %d, and those requests would be lost; "+
				"seal that data instead, unless the cluster has two histories (docs/recovery.md)\n", r.held.Committed)
		}
		p.reportSeal(s)
		proofs, _ := storage.ReadProofs(o.Dir) // Without them, the report shows the addresses that this host loses.
		chain, _ := epochproof.ReadChain(new(crypto.NewReader(proofs)))
		command := "seal"
		if o.Borrowed {
			command += " COPY --borrowed"
		}
		if o.Replay {
			command += " --replay"
		}
		if err := r.vote(planned, next, s, chain, command); err != nil {
			return err
		}
		return p.emitSealed(s, false)
	})
}

func (p *program) recoverRestoreCommand() *cobra.Command {
	r := &recovery{program: p}
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Prepare this host's replica of a new cluster from a backup, and print its vote",
		Long: `restore takes the state, the members and the settings from the backup FILE, which it
verifies with this host's configuration unless --from names another. It reports what
would change, and prints a vote. The first organisation omits --id, and sends the
others the backup and the command that restore then prints.`,
		Args: cobra.MatchAll(cli.NoDetachedValue("history"), cli.Args(1, 1, "one backup")),
	}
	r.defineSources(cmd)
	id := cmd.Flags().BytesHex("id", nil, "the new cluster's `ID`, which must never have been used (default: random)")
	return r.bindVoting(cmd, func(args []string) error {
		var planned plan
		_, _ = rand.Read(planned.Cluster[:]) // never fails
		copy(planned.Cluster[:], *id)
		if *id != nil && len(*id) != len(planned.Cluster) || planned.Cluster == r.own.ClusterID ||
			slices.Contains(r.own.FormerIDs, planned.Cluster) {
			return cli.Misused(fmt.Errorf("--id must be 64 hexadecimal digits that no cluster has used, got %x", *id))
		}
		r.file, r.from, r.dryRun = args[0], cmp.Or(r.from, r.config), new(false)
		return p.withBackup(&r.restoration, func(in *openBackup) error { return r.restore(planned, in) })
	})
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
	next, err := r.derive(&planned, r.own, 1, settings)
	if err != nil {
		return err
	}
	current, _ := keyOwners(r.own, r.keyFiles()) // The restore itself reports an unreadable key.
	if usable, _ := keyOwners(next, r.keyFiles()); current[r.Index] != "" && len(usable) == 0 {
		return fmt.Errorf("this host's key would not be in the restored cluster; if it is newer than the backup, every "+
			"organisation must vote with --again --replica-key %d=%s", r.Index, r.own.Nodes[r.Index].Key)
	}
	if r.damaged == nil && r.held.Cluster == h.Cluster {
		r.newer = append(r.newer, r.live)
	}
	next.DataDir = filepath.Dir(r.staged)
	done, err := in.restore(next, map[int]string{r.Index: r.of(next, r.Index).KeyFile}, false)
	if err != nil {
		return err
	}
	if r.newer == nil && next.Signed() {
		done.Warnings = append(done.Warnings, "all revocations since the backup are undone; --newer lists them")
	}
	fmt.Fprintf(r.stderr, "The new cluster begins with %s.\n", done.Backup)
	r.warnAll(slices.Concat(done.Differences, done.Warnings))
	line := "restore BACKUP --id " + hex.EncodeToString(next.ClusterID[:])
	if !r.history {
		line += " --history=false"
	} else if r.bases != nil {
		line += " --base EARLIER-BACKUPS"
	}
	if err := r.vote(planned, next, done.Replicas[0], h.Chain, line); err != nil {
		return err
	}
	return r.emitRestored(&r.restoration, in, done, nil)
}
