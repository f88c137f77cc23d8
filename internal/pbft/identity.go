package pbft

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/identity"
	"github.com/pbft-go/pbft/internal/request"
)

// adminKey is the default key file, beside the configuration.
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

// id returns the client id for a command without one: the name of the key, or "" if the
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

// certsCommand returns the command certs.
func (p *program) certsCommand() *cobra.Command {
	var partial bool
	cmd := &cobra.Command{
		Use:   "certs [FILE]",
		Short: "Write the replicas' certificates into a file for curl and other programs",
		Long: `certs asks every replica for its certificate, takes only one with the key that
the configuration names, and writes them all into FILE (default: standard
output): curl --cacert FILE, grpcurl -cacert FILE. Run it again after a replica
was added or has changed its key. All voters must answer, unless --partial is given.`,
		Args: cli.Args(0, 1, "one file"),
		RunE: p.withQuorum(func(ctx context.Context, c *cluster, args []string) error {
			all, err := p.certificates(ctx, c, partial)
			if err != nil {
				return err
			}
			if len(args) == 0 {
				return p.print(all)
			}
			return os.WriteFile(args[0], all, 0o644)
		}),
	}
	cmd.Flags().BoolVar(&partial, "partial", false, "leave out the replicas that do not answer")
	return cmd
}

// certificates returns the certificates of all replicas, in PEM.
func (p *program) certificates(ctx context.Context, c *cluster, partial bool) ([]byte, error) {
	if c.cfg == nil || !c.cfg.Keyed() {
		return nil, cli.Misused(errors.New("the replicas have no certificates: the configuration names no keys"))
	}
	var all bytes.Buffer
	for i, addr := range c.addrs {
		if addr == "" {
			continue
		}
		conn, err := c.dialTLS(ctx, i)
		if err != nil && c.votes(i) && !partial {
			return nil, fmt.Errorf("replica %d at %s: %w\n--partial leaves out the replicas that do not answer", i, addr, err)
		}
		if err != nil {
			fmt.Fprintf(p.stderr, "%s: warning: left out replica %d at %s: %v\n", p.names.Short, i, addr, err)
			continue
		}
		all.Write(identity.PEM(conn.(*tls.Conn).ConnectionState().PeerCertificates[0].Raw))
		_ = conn.Close() // only its certificate was needed
	}
	if all.Len() == 0 {
		return nil, errors.New("no replica answers")
	}
	return all.Bytes(), nil
}
