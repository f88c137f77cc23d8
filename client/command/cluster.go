package command

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"slices"
	"strconv"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/wire"
)

// maxMessage is the maximum size of a response, in bytes. A page of a dump holds at most 1 MiB plus one batch.
const maxMessage = 16 << 20

// A cluster is a command's view of the cluster: who the members are, the connections to them, and this client's
// identity. withFile creates one for each command, and closes it when the command returns.
//
// It starts out from the configuration file or --replicas. Resolve then follows the cluster's chain of proofs to the
// current members, as does every administrative call on the client that admin returns. That may replace cfg, addrs and
// the fields of the View, so a command must not hold on to them across such a call.
//
// A cluster has no lock. Several goroutines may query replicas at once, as askAll does, but only the command's own
// goroutine may call methods that modify it.
type cluster struct {
	clusterview.View

	file *config.Config // file is the configuration file, or nil if only --replicas is given.
	path string         // path is the name of that file.
	own  []string       // own holds the addresses from the file or from --replicas, by index.
	key  keys.Signer    // key is this client's key, if the cluster requires one.
	name string         // name is the client's name from the key file.
	open []io.Closer    // open holds the clients that must be closed when the command ends.

	pool         membership.Pool // pool holds the connections, which the View shares with the clients.
	timeoutGiven bool            // timeoutGiven is set if the command line has --timeout.

	adminClient *pbftclient.Client // adminClient is the client that admin returns, once it has been created.
	lastChange  nameJSON           // lastChange names the latest request that adminClient has had executed.

	// These fields are initialised from the configuration file, and the resolved method keeps them up to date.
	cfg   *config.Config // cfg is the file, updated with the cluster's id and shared values, or nil.
	addrs []string       // addrs holds the preferred address of each replica, or "" if it was removed.
}

func (c *cluster) n() int { return len(c.addrs) }

// votes reports whether replica i is a voter. Up to f voters may be faulty, and so may any replica that is not a voter.
func (c *cluster) votes(i int) bool { return c.voters().Has(i) }

// knowsID reports whether c.cfg holds the cluster's actual id, rather than one derived from its addresses.
func (c *cluster) knowsID() bool {
	if c.Known == nil || c.cfg == nil {
		return false
	}
	_, known := c.Known.ID()
	return known
}

// clientOptions returns the options for a pbftclient, which finds the current members by itself.
func (c *cluster) clientOptions() pbftclient.Options {
	o := c.separateOptions()
	shared := private.Of(&o)
	shared.Pool = &c.pool
	shared.Linger = true
	private.Set(&o, shared)
	return o
}

// separateOptions is like clientOptions, for a client that opens its own connections.
func (c *cluster) separateOptions() pbftclient.Options {
	if c.file == nil {
		return pbftclient.Options{Replicas: c.addrs}
	}
	o := pbftclient.FromConfig(c.file)
	o.Replicas = c.own
	o.Signer = c.key
	o.ClientID = c.name
	return o
}

// client returns a client that lives as long as the command.
func (c *cluster) client(o pbftclient.Options) (*pbftclient.Client, error) {
	client, err := pbftclient.New(o)
	if err == nil {
		c.open = append(c.open, client)
	}
	return client, err
}

// session returns a session for the given client id. If id is empty, it uses the name in the key file, or a random id
// if the cluster has no keys.
func (c *cluster) session(id string) (*pbftclient.Session, error) {
	id, err := c.id(id)
	if err != nil {
		return nil, err
	}
	o := c.clientOptions()
	o.ClientID = id
	client, err := c.client(o)
	if err != nil {
		return nil, err
	}
	return client.Session(client.ID())
}

// cluster returns the cluster that the flags describe. It reads the configuration file unless --replicas is given
// without -c.
func (o *options) cluster() (*cluster, error) {
	c := &cluster{own: o.replicas}
	if o.replicas != nil {
		if err := checkReplicas(o.replicas); err != nil {
			return nil, cli.Misused(err)
		}
	}

	if o.replicas == nil || o.configGiven {
		if err := c.load(o); err != nil {
			return nil, err
		}
		if err := c.identify(o); err != nil {
			return nil, err
		}
	}

	c.Dialer = membership.Dialer{Key: c.key, Name: c.name, Options: wire.DialOptions(maxMessage), Pool: &c.pool}
	c.Fixed = c.file == nil // With --replicas alone, there is nothing more to learn.
	c.Resolved = c.resolved

	first, err := c.first()
	if err == nil {
		err = c.Adopt(first)
	}
	c.addrs = c.Addrs
	return c, err
}

// first returns the membership that the command trusts before it has contacted any replica.
func (c *cluster) first() (*membership.Cluster, error) {
	file := config.Config{Nodes: make([]config.Node, len(c.own))}
	if c.file != nil {
		file = *c.file
		file.Nodes = slices.Clone(file.Nodes)
	}
	for i, addr := range c.own {
		host, port, _ := net.SplitHostPort(addr) // The address has already been validated, or is empty.
		file.Nodes[i].Host = host
		file.Nodes[i].Port, _ = strconv.Atoi(port)
	}
	first, err := membership.FromFile(&file)
	if err == nil && (c.file == nil || c.file.Derived()) {
		first = first.WithoutID()
	}
	return first, err
}

// load reads the configuration file. The addresses in --replicas, if given, take precedence over those in the file.
func (c *cluster) load(o *options) error {
	file := o.config
	cfg, err := o.loadConfig()
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w: specify the file with -c, or all replicas with --replicas", err)
	}
	if err != nil {
		return cli.BadConfig(err)
	}
	c.file = cfg
	c.path = file
	c.cfg = cfg
	if c.own == nil {
		c.own = addrsOf(cfg)
	}
	if len(c.own) != len(cfg.Nodes) {
		return cli.Misused(fmt.Errorf("--replicas lists %d addresses, but %s has %d nodes: list one address for each, "+
			"including removed ones", len(c.own), file, len(cfg.Nodes)))
	}
	c.own = slices.Clone(c.own)
	for i, n := range cfg.Nodes {
		if n.Removed { // The entry in --replicas is only a placeholder.
			c.own[i] = ""
		}
	}
	return nil
}

// addrsOf returns the addresses of the replicas' public ports, with "" for a removed replica.
func addrsOf(cfg *config.Config) []string {
	addrs := make([]string, len(cfg.Nodes))
	for i, n := range cfg.Nodes {
		if !n.Removed {
			addrs[i] = n.Addr()
		}
	}
	return addrs
}

func checkReplicas(addrs []string) error {
	if n := len(addrs); (n != 1 && n < 4) || n > config.MaxNodes {
		return fmt.Errorf("--replicas must list all replicas in the order of their indexes, so either 1 address or between "+
			"4 and %[2]d, got %[1]d",
			n, config.MaxNodes)
	}
	seen := map[string]int{}
	for i, a := range addrs {
		host, port, err := net.SplitHostPort(a)
		if p, perr := strconv.ParseUint(port, 10, 16); err != nil || host == "" || perr != nil || p == 0 {
			return fmt.Errorf("--replicas: address %d must be HOST:PORT with a port between 1 and 65535, got %q", i, a)
		}
		if j, twice := seen[a]; twice {
			return fmt.Errorf("--replicas: %s is listed for both replica %d and replica %d", a, j, i)
		}
		seen[a] = i
	}
	return nil
}

// dialTLS opens a TLS connection to replica i for HTTP/1.1, with the replica's key pinned.
func (c *cluster) dialTLS(ctx context.Context, i int) (conn net.Conn, err error) {
	e := c.Known.Endpoint(i)
	pinned, err := c.Dialer.TLS(e.Key)
	if err != nil {
		return nil, err
	}
	pinned.NextProtos = []string{"http/1.1"}
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: clusterview.AskTimeout}, Config: pinned}
	for _, addr := range e.Addrs {
		conn, err = dialer.DialContext(ctx, "tcp", addr)
		if err == nil {
			break
		}
	}
	return conn, err
}

func (c *cluster) close() {
	for _, x := range c.open {
		_ = x.Close()
	}
	c.Close()
}
