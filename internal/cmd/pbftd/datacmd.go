package pbftd

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/replica/offline"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/statemachine"
)

func (p *program) checkCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "check DIR",
		Short: "Examine a data directory and print what it holds",
		Long: `check examines the data directory of a stopped replica, such as data/0. It verifies
every record of the log, every key of the state, and their digests. It also compares the
data with the signatures in it, and so detects an entry that was altered together with
its checksums. It changes nothing.

Exit codes: 0 the data is intact, 1 it is damaged, altered or in use.`,
		Example: p.names.Example("check demo/data/0"),
		Args:    cli.Args(1, 1, "one directory"),
		RunE: func(_ *cobra.Command, args []string) error {
			if backup.IsFile(args[0]) {
				return fmt.Errorf("%s is a backup, not a data directory: check it with \"%s backup verify\"",
					args[0], p.names.Other)
			}
			return p.check(args[0])
		},
	}
}

func (p *program) dumpCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dump DIR",
		Short: "Print the history in a data directory, as one line of JSON",
		Long: `dump prints all executed requests in the data directory of a stopped replica, in
order and in the format that "` + p.names.Other + ` dump" uses for a running cluster:
[[[client, number], "data"], …]. If any batches are missing, it lists them on standard
error. It changes nothing.`,
		Args: cli.Args(1, 1, "one directory"),
		RunE: func(_ *cobra.Command, args []string) error {
			missing, err := offline.Dump(args[0], p.stdout)
			for _, r := range missing {
				fmt.Fprintf(p.stderr, "%s: batches %d to %d are missing\n", p.names.Short, r.First, r.Last)
			}
			return err
		},
	}
	cli.AlwaysJSON(cmd)
	return cmd
}

func (p *program) sealCommand() *cobra.Command {
	var o options
	var how offline.SealOptions
	var acceptLoss bool
	var dryRun *bool
	cmd := &cobra.Command{
		Use:    "seal DIR -i INDEX -c FILE",
		Short:  "Carry a stopped replica's data over into the next epoch",
		Hidden: true,
		Long: `"` + p.names.Self + ` recover seal" has replaced this command, which remains for existing scripts.
It creates the data directory with which replica INDEX begins the epoch that FILE
describes, and prints a vote to list under "sealed" in FILE (docs/alternatives.md).`,
		Args: cli.Args(1, 1, "one directory"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("index") || !cmd.Flags().Changed("config") {
				return cli.Misused(errors.New("seal needs -i INDEX, and -c FILE with the configuration of the next epoch"))
			}
			cfg, err := o.loadConfig()
			if err != nil {
				return err
			}
			if _, err := o.indices(len(cfg.Nodes)); err != nil {
				return err
			}
			dir, err := sealSource(args[0], how.Borrowed)
			if err != nil {
				return err
			}
			current := currentConfig(cfg)
			s, err := sealInItsEpoch(*dryRun, offline.SealOptions{
				Dir: dir, Config: cfg, Index: o.Index, KeyFile: o.of(cfg, o.Index).KeyFile, Current: current,
				StateMachine: p.appOrStandIn(cfg.StateMachine), Replay: how.Replay, Borrowed: how.Borrowed, UpTo: how.UpTo,
			})
			if err != nil {
				return err
			}
			local, err := describeLocal(current, cfg)
			if err != nil {
				return err
			}
			if current == nil { // Scripts expect the differences to be empty unless something is known to change.
				s.Warnings += local
			} else {
				s.Settings += local
			}
			if dropsBatches(s) && !acceptLoss && !*dryRun {
				p.reportSeal(s)
				return refuseLoss(s)
			}
			former := dir
			if how.Borrowed {
				former = ""
			}
			if !*dryRun {
				if err := addPasted(&o, cfg, s, former); err != nil {
					return err
				}
			}
			p.printState("sealed", s, *dryRun)
			p.reportSeal(s)
			return p.emitSealed(s, *dryRun)
		},
	}
	fs := cmd.Flags()
	fs.IntVarP(&o.Index, "index", "i", 0, "`INDEX` of the replica, counting from 0")
	fs.StringVarP(&o.config, "config", "c", defaultConfig, "configuration `FILE` of the next epoch")
	fs.StringVar(&o.KeyFile, "key", "",
		"`FILE` with the replica's private key in that epoch (default: replica-INDEX.pem beside the configuration)")
	o.host.defineDataDir(fs)
	dryRun = cli.DryRunFlag(cmd)
	defineSealFlags(cmd, &how)
	defineAcceptLoss(cmd, &acceptLoss)
	return cmd
}

// sealInItsEpoch is like offline.Seal, but lets the configuration skip epochs, as a different vote has to.
func sealInItsEpoch(dryRun bool, o offline.SealOptions) (*offline.Sealed, error) {
	choose := func(end offline.End, _ []byte) (uint64, error) {
		end.Interval = 0 // The configuration names the epoch, so none is skipped unasked.
		return new(offline.VoteRecord).ChooseEpoch(end, 0, 0, o.Config.Epoch)
	}

	sealing := offline.Sealing{SealOptions: o, ChooseEpoch: choose}
	if dryRun {
		return sealing.Rehearse()
	}
	s, _, err := sealing.Seal()
	return s, err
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

// currentConfig returns the configuration that next is going to replace on this host, or nil if none is found.
func currentConfig(next *config.Config) *config.Config {
	beside := filepath.Join(filepath.Dir(next.File), defaultConfig)
	for _, name := range []string{os.Getenv(cli.EnvName("config")), beside, defaultConfig} {
		if c, err := config.Load(name); err == nil && c.ClusterID == next.ClusterID && c.Epoch < next.Epoch {
			return c
		}
	}
	return nil
}

// describeLocal returns a line for each local setting that next changes. If current is nil, it lists everything that
// may have changed: the addresses, and the local settings that differ from their defaults.
func describeLocal(current, next *config.Config) (text string, err error) {
	values := map[string][2]string{}
	was := "its default"
	for i, c := range []*config.Config{next, current} {
		if c == nil {
			was = "(unknown)"
			for _, m := range clusterAsJSON("", next).Members {
				text += fmt.Sprintf("replica %d will be at %s, peer port %d\n", m.Index, m.Address, m.PeerPort)
			}
			break
		}
		settings, err := founding.Settings(c)
		if err != nil {
			return "", err
		}
		for _, v := range settings {
			if v.Name != "sealed" && !slices.ContainsFunc(c.Agreed(), func(a config.Value) bool { return a.Name == v.Name }) {
				pair := values[v.Name]
				pair[i] = escape.Printable(v.Value)
				values[v.Name] = pair
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if v := values[name]; v[0] != v[1] && name != "data_dir" { // Every seal has a new directory, and prints it.
			text += fmt.Sprintf("this host's %s changes from %s to %s\n", name, cmp.Or(v[1], was), cmp.Or(v[0], "its default"))
		}
	}
	return text, nil
}

// appOrStandIn returns an instance of the named application. If this program does not contain it, the result is a
// stand-in, which is enough to seal a replica that was stopped gracefully. Such a replica has saved the effects of all
// its batches, so none of them is executed again.
func (p *program) appOrStandIn(name string) statemachine.StateMachine {
	app, err := p.apps.Find(name)
	if err != nil {
		p.warnAll([]string{"cannot check that the application accepts the new state: " + escape.Printable(err.Error())})
		return standIn{err}
	}
	return app.New()
}

// A standIn takes the place of an application that the program does not contain.
type standIn struct{ missing error }

// Apply panics, which Seal reports as an error.
func (s standIn) Apply(*statemachine.Batch, statemachine.State, *statemachine.Results) {
	panic(s.missing)
}

// TakesOrderedReads implements orderedread.Wrapper, because only the application could answer them.
func (standIn) TakesOrderedReads() {}

// MaxVersion implements statemachine.Versioned.
func (standIn) MaxVersion() uint64 { return rules.MaxVersion }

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
