package command

import (
	"fmt"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/server/internal/offline"
)

// importHere prepares this host's replica of a newly founded cluster from a snapshot of etcd, and prints its vote for
// "recover finish". A cluster in epoch 0 always starts empty, so a first vote is for epoch 1. protected is set if etcd
// required passwords.
func (p *program) importHere(flags *pflag.FlagSet, in *openBackup, epoch uint64, protected bool) error {
	r := &recovery{program: p, epoch: epoch}
	root := pflag.NewFlagSet("", pflag.ContinueOnError)
	r.options.define(root)
	for _, name := range locatingFlags {
		if flags.Changed(name) {
			_ = root.Set(name, flags.Lookup(name).Value.String()) // The value has been parsed once already.
		}
	}
	if err := r.locate(root); err != nil {
		return fmt.Errorf("without DIR, import prepares this host's replica of a founded cluster: %w", err)
	}

	own := r.own
	if own.StateMachine != "etcd" || own.RulesVersion < 3 || own.Durability == config.Memory {
		return cli.BadConfig(fmt.Errorf("for an import, every copy of %s needs state_machine: etcd, durability: disk, "+
			"and rules_version: 3 or higher", r.config))
	}
	if own.Epoch > 0 || r.held.Committed > 0 {
		return fmt.Errorf("the cluster in %s has run before or is beyond epoch 0, so an import could replace its data: "+
			"found a new cluster, or name a new directory after the snapshot", r.config)
	}
	if own.OwnSpaces > 0 { // The founders have been told that only they can write their keys.
		return cli.BadConfig(fmt.Errorf("%s gives each organisation a space, but an imported store begins without any, so "+
			`that every organisation can change every key: to agree to that, all run "%s assemble" again with `+
			"--set own_spaces=off, and add spaces after the import (see docs/spaces.md)", r.config, r.names.Self))
	}
	if err := founding.CheckChoices(own); err != nil {
		return cli.BadConfig(err)
	}

	if protected {
		if err := r.requirePasswords(); err != nil {
			return err
		}
	}
	return r.prepare(func() error { return r.voteForImport(in) })
}

func (r *recovery) voteForImport(in *openBackup) (err error) {
	b := &ballot{plan: plan{Cluster: r.own.ClusterID, Of: r.own.ClusterID}, reach: reach{origin: importedData}}
	epoch, err := r.chooseEpoch(r.own.ClusterID, offline.End{}, 0)
	if err != nil {
		return err
	}
	b.next, err = r.derive(&b.plan, r.own, epoch, config.EncodeValues(r.own.Agreed()))
	if err != nil {
		return err
	}

	b.next.DataDir = filepath.Dir(r.staged)
	done, err := in.restore(b.next, map[int]string{r.Index: r.of(b.next, r.Index).KeyFile})
	if err != nil {
		return err
	}

	state := done.Replicas[0]
	if err := r.checkFirst(b, state); err != nil {
		return err
	}
	r.warnAll([]string{"an imported store has no spaces, so every organisation can change every key until you add some; " +
		"see docs/spaces.md#add-spaces-to-a-store-that-is-in-use"})
	r.command = "import " + escape.ShellWord(in.name)
	if err := r.vote(b, state, nil, "import SNAPSHOT"); err != nil {
		return err
	}
	return r.emit(stateAsJSON(state))
}
