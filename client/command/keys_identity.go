package command

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// adminKey is the name of the default key file, which is looked for next to the configuration file.
const adminKey = "admin.pem"

// identify reads this client's key, if the cluster requires one.
func (c *cluster) identify(o *options) error {
	if !c.cfg.Signed() {
		if o.key != "" {
			return cli.Misused(fmt.Errorf("a key was given with --key or PBFT_KEY, but clients have no keys in this cluster "+
				"(see client_auth in %s)", o.config))
		}
		return nil
	}
	if o.key == "" && o.withoutKey != nil {
		return o.withoutKey()
	}

	file := cmp.Or(o.key, keys.AdminFile(filepath.Dir(o.config)))
	var err error
	c.key, c.name, err = cli.ReadSigner(file)
	if errors.Is(err, fs.ErrNotExist) && o.key == "" {
		err = fmt.Errorf("clients need a key in this cluster, but %s does not exist: specify your key file with --key", file)
		if own := o.hostKey(); own != "" {
			err = fmt.Errorf("%w; for the status of this host's replica, use --key %s", err, escape.ShellWord(own))
		}
	}
	if err != nil {
		return cli.BadConfig(err)
	}
	if c.name == "" && slices.Contains(c.cfg.Admins, c.publicKey()) {
		c.name = request.AdminClient
	} else if name := keys.ImpliedName(file); c.name == "" && request.CheckClient(name) == nil {
		c.name = name
	}
	return nil
}

// id returns the client id to use. If given is empty, it falls back to the name in the key file, or to "" if the
// cluster has no keys.
func (c *cluster) id(given string) (string, error) {
	if given == "" && c.key != nil && c.name == "" {
		return "", cli.Misused(errors.New("the key file does not say which name was granted to it: " +
			"specify the name with --client"))
	}
	return cmp.Or(given, c.name), nil
}

func (p *program) keyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "key FILE",
		Short: "Print a client's public key, creating its key file if necessary",
		Long: `key prints the public half of the private key in FILE, which an administrator needs
for "` + p.names.Self + ` grant". If FILE does not exist, it first creates a new key there, for the
client that the file is named after: alice.pem belongs to alice. The file also works
with curl --cert.

--protect encrypts the new or existing file with a passphrase. The file then works with
ssh-add, but no longer with curl. FILE may also be an SSH key; see docs/keys.md.`,
		Args: cobra.MatchAll(cli.NoDetachedValue("protect"), cli.Args(1, 1, "one file")),
	}
	asJSON := cli.JSONFlag(cmd)
	protect := cmd.Flags().Bool("protect", false, "encrypt the file with a passphrase")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		out := cli.KeyJSON{File: args[0]}
		_, err := keys.ReadPublic(out.File)
		name := nameForKey(out.File)
		out.Created = errors.Is(err, fs.ErrNotExist) && filepath.Ext(out.File) != ".pub" // People share such files.
		if *protect && (out.Created || err == nil) {
			err = keys.Protect(out.File, name, cli.NewPassphrase)
		} else if out.Created {
			_, err = pbftclient.NewKey(out.File, name)
		}
		if err != nil {
			return err
		}
		key, err := keys.ReadPublic(out.File)
		if err != nil {
			return err
		}
		out.Key = crypto.FormatPublicKey(key)
		if out.Created {
			p.names.Notef(p.stderr, "created %s, the key of client %q", out.File, name)
		}
		return p.report(*asJSON, out, []byte(out.Key+"\n"))
	}
	return cmd
}

// nameForKey returns the name to put into a new key file. A next key belongs to the same client as the present one,
// whose file need not be named after it.
func nameForKey(file string) string {
	present, isNext := strings.CutSuffix(file, keys.Next)
	if !isNext {
		return keys.NameOfFile(file)
	}

	_, name, _ := keys.ReadClient(present) // An encrypted key has a name too, and a missing one has none.
	return cmp.Or(name, keys.NameOfFile(present))
}
