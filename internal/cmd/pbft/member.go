package pbft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cmd/cli"
)

func (p *program) memberCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "member",
		Short: "List, add, remove and replace replicas, and change what they agree on",
		Long: `member changes the cluster while it runs. All replicas begin to use the change at
the same time, in a new epoch. It needs an administrator's key. A change that
would leave the cluster without a quorum is refused. With --write, each command
also updates the configuration file.

If admin_quorum is above 1, a command only proposes its change. It prints the id that
the other administrators approve, and exits with code 10.`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cli.Misused(fmt.Errorf("unknown command %q, there are list, add, remove, replace, key and set", args[0]))
			}
			return cli.Misused(errors.New("which command? There are list, add, remove, replace, key and set"))
		},
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	cmd.AddCommand(p.memberListCommand(), p.memberAddCommand(), p.memberRemoveCommand(), p.memberReplaceCommand(),
		p.memberKeyCommand(), p.memberSetCommand())
	return cmd
}

func (p *program) memberListCommand() *cobra.Command {
	var file, write bool
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the replicas of the cluster",
		Long: `list prints the replicas that the cluster has now, whichever the configuration file
names. With --file it prints a configuration file instead, with which a new host can
join. With --write it updates the configuration file in place, and keeps its comments,
its local settings and its own addresses. Both flags need a quorum of the replicas.`,
		Args: cli.Args(0, 0, "no argument"),
		RunE: p.withFile(func(ctx context.Context, c *cluster, _ []string) error {
			return p.listMembers(ctx, c, file, write)
		}),
	}
	cmd.Flags().BoolVar(&file, "file", false, "print a configuration file for a new host")
	cmd.Flags().BoolVar(&write, "write", false, "update the configuration file")
	return cmd
}

func (p *program) listMembers(ctx context.Context, c *cluster, file, write bool) error {
	timeout := askTimeout
	switch {
	case (file || write) && c.file == nil:
		return cli.Misused(errors.New("--file and --write need the configuration file: name it by -c"))
	case file || write:
		timeout = resolveTimeout
	case !c.canChange():
		return errCannotChange
	}
	if err := p.checkWrite(write); err != nil {
		return err
	}
	m, err := c.members(ctx, timeout)
	switch {
	case err != nil:
		return err
	case c.unconfirmed != nil && (file || write):
		return c.needQuorum()
	case c.unconfirmed != nil:
		p.warnUnconfirmed(c)
		return p.print(m.table())
	case file:
		err = p.printFile(c, m.Config)
	default:
		err = p.print(m.table())
	}
	if err != nil || file && !write {
		return err
	}
	return p.refreshFile(c, m.Config, m.Config, write)
}

func (p *program) memberAddCommand() *cobra.Command {
	var peerPort uint16
	cmd := p.changeCommand("add HOST[:PORT] KEY", "Add a replica",
		`add makes the replica at HOST:PORT a member. KEY is what "`+p.names.Other+` key FILE" prints on its
host. It gets its vote by itself as soon as it has fetched the state; until then the
others count without it. It takes the lowest free index, which may be that of a
removed replica.`,
		cli.Args(2, 2, "an address and a key"), func(m *members, next *config.Config, args []string) (string, error) {
			if i := m.joining(); i >= 0 {
				return "", fmt.Errorf("replica %d has no vote yet: start it, and wait until it has (%s)",
					i, p.line("member", "list"))
			}
			node, err := parseNode(next, args[0], args[1], peerPort)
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
	cmd.Flags().Uint16Var(&peerPort, "peer-port", 0, "`PORT` for the other replicas (default: its port plus 100)")
	return cmd
}

// howToStart returns instructions for starting a new replica on its host.
func (p *program) howToStart(i int) string {
	return fmt.Sprintf(`Start replica %d on its host. Make its configuration file here:

  %s > new.yaml

Copy new.yaml to that host, name the key file beside it replica-%d.pem, and run:

  %s -i %d -c new.yaml

%s`, i, p.line("member", "list", "--file"), i, p.names.Other, i, p.howToRenewCerts())
}

func (p *program) howToRenewCerts() string {
	return fmt.Sprintf("Once it runs, \"%s\" renews the certificates for curl and Prometheus.",
		p.line("certs", "cluster.crt"))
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
	var peerPort uint16
	cmd := p.changeCommand("replace INDEX HOST[:PORT] KEY", "Put another host in a replica's place",
		`replace gives a replica's place to the one at HOST:PORT, whose public key is KEY. The
old one stops by itself if it still runs. Until the new one has fetched the state, the
cluster tolerates one faulty replica less: to avoid that, add the new one first, and
then remove the old one. To move a replica with its data, give it the same KEY.`,
		cli.Args(3, 3, "an index, an address and a key"),
		func(m *members, next *config.Config, args []string) (string, error) {
			i, err := memberIndex(next, args[0])
			if err != nil {
				return "", err
			}
			old := next.Nodes[i]
			next.Nodes[i] = config.Node{Removed: true} // Free the old key, which is kept if the replica moves with its disk.
			if next.Nodes[i], err = parseNode(next, args[1], args[2], peerPort); err != nil {
				return "", err
			}
			if peerPort == 0 && next.Nodes[i].Port == old.Port {
				next.Nodes[i].PeerPort = old.PeerPort
			}
			return p.howToStart(i), m.checkWithout(i, false)
		})
	cmd.Flags().Uint16Var(&peerPort, "peer-port", 0,
		"`PORT` for the other replicas (default: the old one if the port stays, else the port plus 100)")
	return cmd
}

func (p *program) memberKeyCommand() *cobra.Command {
	return p.changeCommand("key INDEX [KEY]", "Give a replica another key",
		`key makes a replica use its next key. Make that on its host first, beside the present
one, with ".next" behind the file's name: "`+p.names.Other+` key replica-INDEX.pem.next". Rename
the file over the old one afterwards.

For a replica that has lost its key, make a new key file on its host, pass the public
key as KEY, and then start the replica.`,
		cli.Args(1, 2, "an index, and maybe a key"), p.changeKey)
}

func (p *program) changeKey(m *members, next *config.Config, args []string) (then string, err error) {
	i, err := memberIndex(next, args[0])
	if err != nil {
		return "", err
	}
	s := m.status[i]
	have, key := s.value.GetNextKey(), ""
	switch {
	case s.value.GetNextKeyError() != "":
		return "", fmt.Errorf("replica %d cannot read its next key: %s", i, printable(s.value.GetNextKeyError()))
	case len(args) > 1:
		key, err = parseKey(next, args[1])
	case s.err != nil:
		return "", fmt.Errorf("replica %d does not answer, so its next key is unknown: %s\nstart it; "+
			"if it has lost its key, make a new one on its host and run \"%s\"",
			i, printable(s.err.Error()), p.line("member", "key", i, "KEY"))
	case have == "":
		return "", fmt.Errorf("replica %d has no next key: run \"%s key replica-%d.pem.next\" on its host, "+
			"beside its present key file", i, p.names.Other, i)
	default:
		p.names.Notef(p.stderr,
			"replica %d says that its next key is %s; to be sure of it, get it from the operator and pass it as KEY", i, have)
		key, err = parseKey(next, have)
	}
	if err != nil {
		return "", err
	}
	next.Nodes[i].Key = key
	switch have {
	case "":
		then = fmt.Sprintf("Start replica %d again, with the new key in replica-%d.pem.\n%s", i, i, p.howToRenewCerts())
		return then, m.checkWithout(i, false)
	case key:
		then = fmt.Sprintf("Replica %d uses its next key now: rename replica-%d.pem.next to replica-%d.pem on its "+
			"host.\n\"%s\" renews the certificates for curl and Prometheus.",
			i, i, i, p.line("certs", "cluster.crt"))
		if m.takesPart(i) && keepsProofs(s.value) {
			return then, nil
		}
		return then, m.checkWithout(i, false)
	}
	return "", fmt.Errorf("the next key of replica %d is %s, not %s", i, printable(have), key)
}

func (p *program) memberSetCommand() *cobra.Command {
	return p.changeCommand("set NAME=VALUE…", "Change values on which all replicas agree",
		`set changes keys of the configuration file that all replicas must agree on, such as
max_clients=20000. The file may keep its old values: the cluster keeps the new ones.
admins=KEY,KEY sets the administrators, among whom must be the one who asks, and
admin_quorum=N says how many of them must approve each later change and grant.

rules_version and app_version can only rise. That needs the support of every voter, or
that of a quorum with --force.`,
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
		return 0, cli.Misused(fmt.Errorf("INDEX is %q, which is no replica: the first column of \"member list\" has them",
			arg))
	}
	return i, nil
}

// parseNode parses the address and the key of a new replica. A peerPort of 0 selects the default.
func parseNode(c *config.Config, addr, key string, peerPort uint16) (n config.Node, err error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		host, port = strings.Trim(addr, "[]"), strconv.Itoa(defaultPort)
	}
	if n.Port, err = strconv.Atoi(port); err != nil || host == "" {
		return n, cli.Misused(fmt.Errorf("%q is no HOST or HOST:PORT", addr))
	}
	n.Host, n.PeerPort = strings.TrimSuffix(strings.ToLower(host), "."), cmp.Or(int(peerPort), n.Port+peerPortOffset)
	if ip, err := netip.ParseAddr(host); err == nil {
		n.Host = ip.Unmap().String()
	}
	n.Key, err = parseKey(c, key)
	return n, err
}

// parseKey parses a key for a replica, which no other replica may have.
func parseKey(c *config.Config, text string) (string, error) {
	public, err := crypto.ParsePublicKey(text)
	if err != nil {
		return "", cli.Misused(fmt.Errorf("KEY is %w", err))
	}
	key := crypto.FormatPublicKey(public)
	if i := slices.IndexFunc(c.Nodes, func(n config.Node) bool { return n.Key == key }); i >= 0 {
		return "", fmt.Errorf("the key is that of replica %d: every replica needs a key of its own", i)
	}
	return key, nil
}

// warnUnknownHosts warns about each new host name that does not resolve. This is not an error, because the replicas may
// be able to resolve names that this host cannot.
func (p *program) warnUnknownHosts(ctx context.Context, x *plan) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for _, n := range x.next.Nodes {
		known := slices.ContainsFunc(x.from.Config.Nodes, func(o config.Node) bool { return o.Host == n.Host })
		if n.Removed || known {
			continue
		}
		if _, err := net.DefaultResolver.LookupHost(ctx, n.Host); err != nil {
			fmt.Fprintf(p.stderr, "%s: warning: the name %s does not resolve here; if it is wrong, "+
				"\"member replace\" corrects it\n", p.names.Short, n.Host)
		}
	}
}

const (
	defaultPort    = 30000
	peerPortOffset = 100
	lookupTimeout  = 2 * time.Second
)
