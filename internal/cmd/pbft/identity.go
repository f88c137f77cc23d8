package pbft

import (
	"cmp"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/identity"
	"github.com/pbft-go/pbft/internal/request"
)

// adminKey is the name of the default key file, which is looked for next to the configuration file.
const adminKey = "admin.pem"

// identify reads this client's key, if the cluster requires one.
func (c *cluster) identify(o *options) error {
	if !c.cfg.Signed() {
		if o.key != "" {
			return cli.Misused(fmt.Errorf("--key: clients have no keys in this cluster (client_auth in %s)", o.config))
		}
		return nil
	}
	file := cmp.Or(o.key, filepath.Join(filepath.Dir(o.config), adminKey))
	var err error
	c.key, c.name, err = pbftclient.ReadKey(file)
	if errors.Is(err, fs.ErrNotExist) && o.key == "" {
		err = fmt.Errorf("clients need a key in this cluster, and there is no %s: name yours by --key", file)
	}
	if err != nil {
		return cli.BadConfig(err)
	}
	return nil
}

// id returns the client id to use: given if it is not empty, and otherwise the name in the key file, or "" if the
// cluster has no keys.
func (c *cluster) id(given string) (string, error) {
	if given == "" && c.key != nil && c.name == "" {
		return "", cli.Misused(errors.New("the key file does not say which name was granted to it: give it by --client"))
	}
	return cmp.Or(given, c.name), nil
}

func (p *program) keyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "key FILE",
		Short: "Print the public key of a client, and make its key file if there is none",
		Long: `key prints the public half of the private key in FILE: what an administrator needs
for "` + p.names.Self + ` grant". If FILE does not exist, it makes a new key there first, for the
client that the file is called after: alice.pem is alice's. curl --cert FILE takes
it, too.`,
		Args: cli.Args(1, 1, "one file"),
		RunE: func(_ *cobra.Command, args []string) error {
			key, err := identity.ReadKey(args[0])
			if errors.Is(err, fs.ErrNotExist) {
				name := strings.TrimSuffix(filepath.Base(args[0]), filepath.Ext(args[0]))
				if err := request.CheckClient(name); err != nil {
					return cli.Misused(err)
				}
				if err := os.MkdirAll(filepath.Dir(args[0]), 0o700); err != nil {
					return err
				}
				if key, err = identity.MakeClient(args[0], name); err == nil {
					fmt.Fprintf(p.stderr, "%s: made %s, the key of client %q\n", p.names.Short, args[0], name)
				}
			}
			if err != nil {
				return err
			}
			fmt.Fprintln(p.stdout, crypto.FormatPublicKey(key.Public().(ed25519.PublicKey)))
			return nil
		},
	}
}
