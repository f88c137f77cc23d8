package pbft

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli"
)

func (p *program) memberCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "member",
		Short: "List, add, remove and replace replicas, and change what they agree on",
		Long: `member changes the cluster while it runs. All replicas begin to use the change at
the same time, in a new epoch. It needs an administrator's key. A change that
would leave the cluster without a quorum is refused.`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cli.Misused(fmt.Errorf("unknown command %q, there are list, add, remove, replace, key and set", args[0]))
			}
			return cli.Misused(errors.New("which command? There are list, add, remove, replace, key and set"))
		},
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	cmd.AddCommand(p.memberListCommand(), p.memberAddCommand(), p.memberRemoveCommand(), p.memberReplaceCommand(), p.memberKeyCommand(), p.memberSetCommand())
	return cmd
}

// memberChange is a command that changes the configuration. It edits next, and returns what to do
// afterwards.
type memberChange func(m *members, next *config.Config, args []string) (then string, err error)

func (p *program) changeCommand(use, short, long string, args cobra.PositionalArgs, change memberChange) *cobra.Command {
	return &cobra.Command{Use: use, Short: short, Long: long, Args: args, RunE: p.withCluster(func(ctx context.Context, c *cluster, args []string) error {
		m, next, then, err := c.plan(ctx, change, args)
		if err == nil {
			err = p.change(ctx, c, m, next)
		}
		if err == nil && then != "" {
			fmt.Fprintln(p.stdout, then)
		}
		return err
	})}
}

func (p *program) memberListCommand() *cobra.Command {
	var file bool
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the replicas of the cluster",
		Long: `list prints the replicas that the cluster has now, whichever the configuration file
names. With --file it prints the present configuration instead: a file for all
hosts, and for new ones, which join the cluster with it.`,
		Args: cli.Args(0, 0, "no argument"),
		RunE: p.withCluster(func(ctx context.Context, c *cluster, _ []string) error {
			if file {
				return p.printFile(c)
			}
			m, err := c.members(ctx)
			if err != nil {
				return err
			}
			return p.print(m.table())
		}),
	}
	cmd.Flags().BoolVar(&file, "file", false, "print a configuration file with them")
	return cmd
}

// printFile prints the present configuration, as a file for replicas that join.
func (p *program) printFile(c *cluster) error {
	if c.cfg == nil {
		return cli.Misused(errors.New("--file needs the configuration file: name it by -c"))
	}
	present := *c.cfg
	present.ClusterState = config.Existing
	text, err := present.YAML()
	if err != nil {
		return err
	}
	return p.print(text)
}

func (p *program) memberAddCommand() *cobra.Command {
	return p.changeCommand("add HOST[:PORT] KEY", "Add a replica",
		`add makes the replica at HOST:PORT a member. KEY is what "`+p.names.Other+` key FILE" prints on its
host. It gets its vote by itself as soon as it has fetched the state; until then the
others count without it.`,
		cli.Args(2, 2, "an address and a key"), func(m *members, next *config.Config, args []string) (string, error) {
			if i := m.joining(); i >= 0 {
				return "", fmt.Errorf("replica %d has no vote yet: start it, and wait until it has (%s)", i, p.line("member", "list"))
			}
			node, err := parseNode(next, args[0], args[1])
			if err != nil {
				return "", err
			}
			i := slices.IndexFunc(next.Nodes, func(n config.Node) bool { return n.Removed })
			if i < 0 {
				i = len(next.Nodes)
				next.Nodes = append(next.Nodes, config.Node{})
			}
			next.Nodes[i] = node
			return p.howToStart(i), nil
		})
}

// howToStart says what to do on a new replica's host.
func (p *program) howToStart(i int) string {
	return fmt.Sprintf("Start replica %d on its host, beside its key file replica-%d.pem, with the file that this prints:\n\n  %s > new.yaml\n  %s -i %d -c new.yaml",
		i, i, p.line("member", "list", "--file"), p.names.Other, i)
}

func (p *program) memberRemoveCommand() *cobra.Command {
	return p.changeCommand("remove INDEX", "Remove a replica",
		`remove takes a replica out of the cluster. It stops by itself, and its data may be
deleted. The others keep their indexes.`,
		cli.Args(1, 1, "an index"), func(m *members, next *config.Config, args []string) (string, error) {
			i, err := memberIndex(next, args[0])
			if err != nil {
				return "", err
			}
			next.Nodes[i] = config.Node{Removed: true}
			return "", m.checkWithout(i, m.votes(i))
		})
}

func (p *program) memberReplaceCommand() *cobra.Command {
	return p.changeCommand("replace INDEX HOST[:PORT] KEY", "Put another host in a replica's place",
		`replace gives a replica's place to the one at HOST:PORT, whose public key is KEY. The
old one stops by itself if it still runs. Until the new one has fetched the state, the
cluster tolerates one faulty replica less: to avoid that, add the new one first, and
then remove the old one.`,
		cli.Args(3, 3, "an index, an address and a key"), func(m *members, next *config.Config, args []string) (string, error) {
			i, err := memberIndex(next, args[0])
			if err != nil {
				return "", err
			}
			next.Nodes[i] = config.Node{Removed: true} // its key may stay: then the replica moves with its disk
			if next.Nodes[i], err = parseNode(next, args[1], args[2]); err != nil {
				return "", err
			}
			return p.howToStart(i), m.checkWithout(i, false)
		})
}

func (p *program) memberKeyCommand() *cobra.Command {
	return p.changeCommand("key INDEX [KEY]", "Give a replica another key",
		`key makes a replica use its next key. Make that on its host first, beside the present
one, with ".next" behind the file's name: "`+p.names.Other+` key replica-INDEX.pem.next". Rename
the file over the old one afterwards.`,
		cli.Args(1, 2, "an index, and maybe a key"), func(m *members, next *config.Config, args []string) (string, error) {
			i, err := memberIndex(next, args[0])
			if err != nil {
				return "", err
			}
			have := m.status[i].value.GetNextKey()
			if have == "" {
				return "", fmt.Errorf("replica %d has no next key: run \"%s key replica-%d.pem%s\" on its host, beside its present key file", i, p.names.Other, i, ".next")
			}
			if len(args) > 1 {
				key, err := crypto.ParsePublicKey(args[1])
				if err != nil {
					return "", cli.Misused(fmt.Errorf("KEY is %w", err))
				}
				if line := crypto.FormatPublicKey(key); line != have {
					return "", fmt.Errorf("the next key of replica %d is %s", i, have)
				}
			}
			next.Nodes[i].Key = have
			return fmt.Sprintf("Replica %d uses its next key now: rename replica-%d.pem.next to replica-%d.pem on its host.", i, i, i), m.checkWithout(i, false)
		})
}

func (p *program) memberSetCommand() *cobra.Command {
	return p.changeCommand("set NAME=VALUE…", "Change values on which all replicas agree",
		`set changes keys of the configuration file that all replicas must agree on, such as
max_clients=20000. The file may keep its old values: the cluster keeps the new ones.
admins=KEY,KEY sets the administrators, among whom must be the one who asks.`,
		cli.Args(1, 100, "values"), func(m *members, next *config.Config, args []string) (string, error) {
			for _, arg := range args {
				name, value, ok := strings.Cut(arg, "=")
				if !ok {
					return "", cli.Misused(fmt.Errorf("%q is no NAME=VALUE", arg))
				}
				if err := next.SetAgreed(strings.TrimSpace(name), value); err != nil {
					return "", cli.Misused(err)
				}
			}
			return "", m.checkAdmins(next)
		})
}

func memberIndex(c *config.Config, arg string) (int, error) {
	i, err := strconv.Atoi(arg)
	if err != nil || i < 0 || i >= len(c.Nodes) || c.Nodes[i].Removed {
		return 0, cli.Misused(fmt.Errorf("INDEX is %q, which is no replica: the first column of \"member list\" has them", arg))
	}
	return i, nil
}

// parseNode parses the address and the key of a new replica.
func parseNode(c *config.Config, addr, key string) (n config.Node, err error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		host, port = strings.Trim(addr, "[]"), strconv.Itoa(defaultPort)
	}
	if n.Port, err = strconv.Atoi(port); err != nil || host == "" {
		return n, cli.Misused(fmt.Errorf("%q is no HOST or HOST:PORT", addr))
	}
	public, err := crypto.ParsePublicKey(key)
	if err != nil {
		return n, cli.Misused(fmt.Errorf("KEY is %w", err))
	}
	n.Host, n.PeerPort, n.Key = host, n.Port+peerPortOffset, crypto.FormatPublicKey(public)
	if i := slices.IndexFunc(c.Nodes, func(o config.Node) bool { return o.Key == n.Key }); i >= 0 {
		return n, fmt.Errorf("the key is that of replica %d: every replica needs a key of its own", i)
	}
	return n, nil
}

const (
	defaultPort    = 30000
	peerPortOffset = 100
)
