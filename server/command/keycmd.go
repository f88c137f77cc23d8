package command

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/server/replica"
)

func (p *program) keyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "key FILE",
		Short: "Print the public key of a replica, and create its key file if there is none",
		Long: `key prints the public half of the private key in FILE, which belongs under
nodes[INDEX].key in the configuration. If FILE does not exist, it first creates a new
key there. The file is secret, but the printed line is not.`,
		Args: cli.Args(1, 1, "one file"),
		RunE: func(_ *cobra.Command, args []string) error {
			key, err := keys.ReadKey(args[0])
			created := errors.Is(err, fs.ErrNotExist)
			if created {
				key, err = cli.MakeReplicaKey(args[0])
				if err == nil {
					fmt.Fprintf(p.stderr, "%s: created %s, a private key: put it into a secret manager or an encrypted backup\n",
						p.names.Short, args[0])
				}
			}
			if err != nil {
				return err
			}
			public := crypto.FormatPublicKey(key.Public().(ed25519.PublicKey))
			fmt.Fprintln(p.stdout, public)
			return p.emit(cli.KeyJSON{Key: public, File: args[0], Created: created})
		},
	}
}

// keyFile returns the default path of a replica's key file.
func keyFile(config string, index int) string {
	return filepath.Join(filepath.Dir(config), keys.ReplicaKey(index))
}

// of returns the options for the replica with the given index.
func (o *options) of(cfg *config.Config, index int) replica.Options {
	r := o.Options
	r.Config = cfg
	r.Index = index
	if r.KeyFile == "" && cfg.Keyed() {
		r.KeyFile = keyFile(o.config, index)
		// A founder creates its key before it has an index, so the name of its key file contains no index.
		if founded := filepath.Join(filepath.Dir(o.config), founderKey); !exists(r.KeyFile) && exists(founded) {
			r.KeyFile = founded
		}
	}
	return r
}

// exists reports whether a file is there, even if it cannot be read.
func exists(name string) bool {
	_, err := os.Lstat(name)
	return !errors.Is(err, fs.ErrNotExist)
}
