package command

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/etcd/users"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/statemachine"
)

func (p *program) importCommand(app apps.App) *cobra.Command {
	r := &restoration{}
	cmd := &cobra.Command{
		Use:   "import FILE [DIR]",
		Short: "Create a new cluster from a snapshot of etcd",
		Long: `import is like init, but the cluster begins with the keys, revisions and leases in FILE,
from "etcdctl snapshot save". With --hosts, also copy DIR/data/INDEX to each host. If no
key may leave its host, found the cluster first, and omit DIR: import then prepares this
host's replica, and prints a vote for "recover finish" (docs/etcd.md).

If etcd had authentication enabled, the proxies must check passwords too. The users with
the role root keep theirs in DIR/users.htpasswd, which "etcd DIR" reads. Other users and
roles are not imported, nor are any without DIR.`,
		Args: cli.Args(1, 2, "a snapshot, and a directory for the new cluster"),
	}

	fs := cmd.Flags()
	fs.StringSliceVar(&r.hosts, "hosts", nil, "one `HOST[:PORT],…` for each replica (default: all on this machine)")
	fs.IntVarP(&r.Index, "index", "i", 0, "create only the replica with this `INDEX`, counting from 0")
	fs.StringVarP(&r.config, "config", "c", defaultConfig, "without DIR, the configuration `FILE` of the founded cluster")
	fs.StringVar(&r.KeyFile, "key", "",
		"`FILE` with that replica's private key (default: replica-INDEX.pem beside the configuration)")
	r.host.defineDataDir(fs)
	set := fs.StringArray("set", nil, "a `KEY=VALUE` of the configuration in DIR; may be repeated")
	var epoch uint64
	defineEpoch(cmd, &epoch)

	cmd.RunE = func(_ *cobra.Command, args []string) error {
		r.fill = func(st statemachine.State) error {
			done, err := readEtcdSnapshot(args[0], st, p.warnAll)
			if err == nil {
				p.names.Notef(p.stderr, "read revision %d (keys: %d, leases: %d)", done.Revision, done.Keys, done.Leases)
			}
			return err
		}

		given := fs.Changed
		oneReplica := len(args) == 1 && !given("hosts") && !given("set")
		wholeCluster := len(args) == 2 && !slices.ContainsFunc(locatingFlags, given) && !given("epoch")
		if !oneReplica && !wholeCluster {
			return cli.Misused(errors.New("--hosts and --set need DIR; -c, -i, --key, --data-dir and --epoch exclude it"))
		}

		protected, usersFile, err := p.planAccess(args[0], oneReplica)
		if err != nil {
			return err
		}

		b := &openBackup{args: r, name: args[0]}
		if oneReplica {
			return p.importHere(fs, b, epoch, protected)
		}
		return p.importCluster(b, args[1], app, *set, protected, usersFile)
	}
	return cmd
}

func (p *program) importCluster(
	b *openBackup, dir string, app apps.App, set []string, protected bool, usersFile string,
) (err error) {
	for _, setting := range set {
		switch key, _, _ := strings.Cut(setting, "="); key {
		case "epoch", "state_machine", "durability", "rules_version":
			return cli.Misused(fmt.Errorf("import sets %s itself; remove --set %s", key, setting))
		}
	}
	nodes, badHosts := nodesOf(b.args.hosts)
	data, badDir := filepath.Abs(filepath.Join(dir, dataName))
	app.Settings, err = parseSettings(append(set, "epoch=1", "state_machine=etcd", "durability=disk"))
	next, badValue := config.Parse("--set", append(configOf(nodes, "", data), app.YAML()...))
	if err := cmp.Or(badHosts, badDir, err, badValue); err != nil {
		return cli.Misused(err)
	}
	next.ClientAuth = config.Signature
	next.ReplyPolicy = config.ReplyListed
	next.HadPasswords = protected
	if _, err := b.args.createCluster(b, dir, next); err != nil {
		return err
	}

	if usersFile != "" {
		if err := keys.WriteNew(filepath.Join(dir, users.ImportedFile), []byte(usersFile), 0o600); err != nil {
			return fmt.Errorf("the data was imported, but the passwords were not: %w; import into a new directory", err)
		}
	}

	p.printMade(dir, nodes, soleAdmin, b.args.hosts != nil, app.Name, false)
	if b.args.hosts != nil {
		p.warnAll([]string{fmt.Sprintf("each replica also needs its imported state: copy %s/INDEX to %s/INDEX under the "+
			"directory in which it will run", data, dataName)})
	}
	return p.emitCluster(filepath.Join(dir, defaultConfig))
}
