package pbftd

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/identity"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/replica"
)

// restoration has the flags of the command restore.
type restoration struct {
	options // of one replica
	file    string
	from    string
	hosts   []string
}

func (p *program) restoreCommand() *cobra.Command {
	r := &restoration{}
	cmd := &cobra.Command{
		Use:   "restore FILE DIR --from OLD",
		Short: "Make a new cluster of a backup",
		Long: `restore makes DIR with a new cluster that begins with the state in FILE, which
"` + p.names.Other + ` backup" wrote. OLD is the configuration of the cluster that was backed up:
the signatures in FILE are verified by its keys, and the new cluster has its
settings. Like init, it makes new keys for the replicas, which run on this machine,
or on those of --hosts. Clients keep their keys and their numbers.

Where no key may leave its host, write a configuration with epoch: 1, a cluster_id
of its own, and the old one under former_ids. On each host, run

  restore FILE --from OLD -c NEW -i INDEX

and put the lines that this prints under sealed, in all files. FILE - is standard
input.`,
		Args: cli.Args(1, 2, "a file, and a directory for the new cluster"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r.file = args[0]
			if r.from == "" {
				return cli.Misused(errors.New("which cluster was backed up? Name its configuration by --from: the keys in it prove the state"))
			}
			one := cmd.Flags().Changed("index") && cmd.Flags().Changed("config")
			if one == (len(args) == 2) || one && r.hosts != nil {
				return cli.Misused(errors.New("restore needs either a directory for the new cluster, or -c and -i for one replica of it"))
			}
			if one {
				return p.restoreReplica(r)
			}
			return p.restoreCluster(r, args[1])
		},
	}
	fs := cmd.Flags()
	fs.StringVar(&r.from, "from", "", "configuration `OLD` of the cluster that was backed up")
	fs.StringSliceVar(&r.hosts, "hosts", nil, "one `HOST[:PORT],…` for each replica (default: all on this machine)")
	fs.IntVarP(&r.Index, "index", "i", 0, "make the data of one replica only: `INDEX` from 0")
	fs.StringVarP(&r.config, "config", "c", defaultConfig, "configuration `NEW` of the new cluster, with -i")
	fs.StringVar(&r.KeyFile, "key", "", "`FILE` with that replica's private key (default: replica-INDEX.pem beside the configuration)")
	return cmd
}

// restoreFile makes the data of replicas.
func (p *program) restoreFile(r *restoration, old, next *config.Config, keys map[int]string) (*replica.Restored, error) {
	in, name := p.stdin, "the backup"
	if r.file != "-" {
		f, err := os.Open(r.file)
		if err != nil {
			return nil, err
		}
		defer func() { _ = f.Close() }()
		in, name = f, r.file
	}
	done, err := replica.Restore(replica.RestoreOptions{Backup: in, From: old, Config: next, KeyFiles: keys})
	if damage := (*backup.DamageError)(nil); errors.As(err, &damage) {
		err = fmt.Errorf("%w; use another copy of it, or another backup", err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return done, nil
}

// restoreReplica makes the data of one replica, and prints its vote.
func (p *program) restoreReplica(r *restoration) error {
	old, err := config.Load(r.from)
	if err != nil {
		return cli.BadConfig(err)
	}
	next, err := config.Load(r.config)
	if err != nil {
		return cli.BadConfig(err)
	}
	if _, err := r.indices(len(next.Nodes)); err != nil {
		return err
	}
	done, err := p.restoreFile(r, old, next, map[int]string{r.Index: r.of(next, r.Index).KeyFile})
	if err != nil {
		return err
	}
	s := done.Replicas[0]
	fmt.Fprintf(p.stderr, "%s\nrestored at %d %s in %s\n", done.Backup, s.N, s.State.Hex(), s.Dir)
	fmt.Fprintf(p.stdout, "  - %s\n", s.Vote)
	return nil
}

// restoreCluster makes the files of a new cluster.
func (p *program) restoreCluster(r *restoration, dir string) error {
	old, err := config.Load(r.from)
	if err != nil {
		return cli.BadConfig(err)
	}
	hosts := r.hosts
	if hosts == nil {
		hosts = slices.Repeat([]string{"localhost"}, old.Present())
	}
	nodes, err := nodesOf(hosts)
	if err != nil {
		return cli.Misused(err)
	}
	data, err := filepath.Abs(filepath.Join(dir, "data"))
	if err != nil {
		return err
	}
	fresh, err := config.Parse(filepath.Join(dir, defaultConfig), configOf(nodes, "", data))
	if err != nil {
		return cli.BadConfig(err)
	}
	next := *old
	next.ClusterID, next.Nodes, next.DataDir = fresh.ClusterID, fresh.Nodes, data
	next.Epoch, next.Sealed, next.Durability = 1, nil, config.Disk
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s is there already: name another directory (%w)", dir, fs.ErrExist)
	} else if err != nil {
		return err
	}
	done, err := p.fillCluster(r, dir, old, &next)
	if err != nil {
		return errors.Join(err, os.RemoveAll(dir)) // all of it was made here
	}
	p.printMade(dir, next.Nodes, next.Signed(), r.hosts != nil)
	fmt.Fprintf(p.stdout, "\nIt begins with %s.\n", done.Backup)
	if r.hosts != nil {
		fmt.Fprintf(p.stdout, "Give each host its directory of %s, too: data/0 to replica 0.\n", cli.Quote(filepath.Join(dir, "data")))
	}
	return nil
}

// fillCluster makes keys, data and configuration in an empty directory.
func (p *program) fillCluster(r *restoration, dir string, old, next *config.Config) (*replica.Restored, error) {
	file := filepath.Join(dir, defaultConfig)
	if err := makeKeys(file, next.Nodes); err != nil {
		return nil, err
	}
	if next.Signed() {
		admin, err := identity.MakeClient(filepath.Join(dir, adminKey), request.AdminClient)
		if err != nil {
			return nil, err
		}
		next.Admins = append([]string{crypto.FormatPublicKey(admin.Public().(ed25519.PublicKey))}, old.Admins...)
	}
	if _, err := textOf(file, next); err != nil { // before the state is read
		return nil, err
	}
	keys := make(map[int]string)
	for i := range next.Nodes {
		keys[i] = keyFile(file, i)
	}
	done, err := p.restoreFile(r, old, next, keys)
	if err != nil {
		return nil, err
	}
	for _, s := range done.Replicas {
		next.Sealed = append(next.Sealed, s.Vote)
	}
	next.FormerIDs = append([]crypto.ClusterID{done.Of}, old.FormerIDs...)
	if r.hosts != nil {
		next.DataDir = "data"
	}
	text, err := textOf(file, next)
	if err != nil {
		return nil, err
	}
	return done, identity.WriteNew(file, text, 0o644)
}

// textOf returns the file of a configuration, if it is valid.
func textOf(file string, c *config.Config) ([]byte, error) {
	text, err := c.YAML()
	if err == nil {
		_, err = config.Parse(file, text)
	}
	if err != nil {
		return nil, cli.BadConfig(err)
	}
	return text, nil
}
