package command

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// founderKey is the name of the replica key file that describe creates.
const founderKey = keys.FounderKey

func (p *program) describeCommand() *cobra.Command {
	var dir, name string
	var peerPort int
	cmd := &cobra.Command{
		Use:   "describe HOST[:PORT]",
		Short: "Create an organisation's keys, and print its public description",
		Long: `describe is the first step in founding or joining a cluster of organisations. It creates
the private keys of this organisation's replica (` + founderKey + `) and administrator
(` + adminKey + `), and prints a description that both keys have signed. HOST and PORT
(default: 30000) are where the other organisations and the clients reach the replica.

The description holds no secret: send it to the others, and continue with
"` + p.names.Self + ` assemble". To join a running cluster, send it to an administrator for
"` + p.names.Other + ` org add".

Existing keys are reused and never overwritten, so you can run describe again to correct
the address. Every description is different, which gives each cluster an id of its own.
Only the latest is valid for a founding, and ` + latestDescription + ` holds a copy of it.

To sign through ssh-agent, first save the administrator's public key as admin.pub.`,
		Args: cli.Args(1, 1, "the address of this organisation's replica"),
		RunE: func(_ *cobra.Command, args []string) error { return p.describe(name, dir, args[0], peerPort) },
	}
	cmd.Flags().StringVar(&dir, "dir", ".", "the `DIR` that holds the keys")
	cmd.Flags().StringVar(&name, "name", "", "the `NAME` of this organisation, in lower-case letters, digits and hyphens")
	cmd.Flags().IntVar(&peerPort, "peer-port", 0,
		"the `PORT` at which the other replicas connect (default: the port plus 100)")
	return cmd
}

func (p *program) describe(name, dir, addr string, peerPort int) error {
	if err := rules.CheckNames(name); err != nil && name != "" {
		return cli.Misused(fmt.Errorf("--name: %w", err))
	}

	nodes, err := nodesOf([]string{addr})
	if err != nil {
		return cli.Misused(fmt.Errorf("the address must be HOST or HOST:PORT, got %q", addr))
	}
	nodes[0].PeerPort = peerPort
	node, err := founding.CheckAddress(nodes[0]) // Validate the address before any file is written.
	if err != nil {
		return cli.Misused(err)
	}

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	replica, err := p.readOrMake(filepath.Join(dir, founderKey), "replica", keys.MakeReplicaKey)
	if err != nil {
		return err
	}

	makeAdmin := func(file string) (ed25519.PrivateKey, error) { return keys.MakeClient(file, request.AdminClient) }
	admin, _, err := cli.ReadSigner(keys.AdminFile(dir))
	if errors.Is(err, fs.ErrNotExist) {
		admin, err = p.readOrMake(keys.AdminFile(dir), "administrator", makeAdmin)
	} else if err == nil {
		p.names.Notef(p.stderr, "using the administrator's existing key in %s", keys.AdminFile(dir))
	}
	if err != nil {
		return err
	}

	d, err := founding.Describe(name, node, replica, admin)
	if err != nil {
		return err
	}
	if err := p.keepLatest(dir, d); err != nil {
		return err
	}

	if _, err := p.stdout.Write(d.Text()); err != nil {
		return err
	}
	return p.emitDescription(d)
}

type keyMaker func(file string) (ed25519.PrivateKey, error)

// readOrMake reads a private key from file, or creates the key if the file does not exist.
func (p *program) readOrMake(file, whose string, makeKey keyMaker) (ed25519.PrivateKey, error) {
	key, err := keys.ReadKey(file)
	if err == nil {
		p.names.Notef(p.stderr, "using the %s's existing key in %s", whose, file)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return key, err
	}
	key, err = makeKey(file)
	if err == nil {
		p.names.Notef(p.stderr, "created %s, the %s's private key: put it into a secret manager or an encrypted backup",
			file, whose)
	}
	return key, err
}
