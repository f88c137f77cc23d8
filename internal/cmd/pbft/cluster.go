package pbft

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/clusterview"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/membership"
	"github.com/pbft-go/pbft/wire"
)

// maxMessage is the maximum size of a response, in bytes. A page of a dump holds at most 1 MiB plus one batch.
const maxMessage = 16 << 20

// askTimeout limits one query to one replica. Time for network round trips is added to it (see withTrips).
const askTimeout = 5 * time.Second

// A cluster is a command's view of the cluster: who the members are, the connections to them, and this client's
// identity. withFile creates one for each command, and closes it when the command returns.
//
// It starts out from the configuration file or --replicas. resolve then follows the cluster's proofs to the current
// members, which may replace known, cfg, addrs and conns, so a command must not hold on to those across a call to
// resolve. addrs and conns always have the same length, and are indexed by replica.
//
// A cluster has no lock. Several goroutines may query replicas at once, as askAll does, but only the command's own
// goroutine may call methods that modify it. The proxy, which serves requests concurrently, wraps it in a
// proxiedCluster.
type cluster struct {
	file *config.Config     // file is the configuration file, or nil if only --replicas is given.
	own  []string           // own holds the addresses from the file or from --replicas, by index.
	key  ed25519.PrivateKey // key is this client's key, if the cluster requires one.
	name string             // name is the client's name from the key file.
	open []io.Closer        // open holds the clients that must be closed when the command ends.

	pool         membership.Pool // pool holds the connections, which conns shares with the clients.
	timeoutGiven bool            // timeoutGiven is set if the command line has --timeout.

	// These fields are initialised from the configuration file, and resolve brings them up to date.
	known *membership.Cluster // known has the epoch, its keys and voters, and the chain of proofs.
	cfg   *config.Config      // cfg is the file with the cluster's id and shared values, or nil.
	addrs []string            // addrs holds the preferred address of each replica, or "" if it was removed.
	conns []*membership.Link  // conns holds the connection to each replica, or nil if it was removed.

	found       membership.Resolution // found is the result of the last call of resolve.
	unconfirmed error                 // unconfirmed says why no quorum has confirmed known; nil if one has.
}

func (c *cluster) n() int { return len(c.addrs) }

// present returns the number of replicas that have not been removed.
func (c *cluster) present() (count int) {
	for _, addr := range c.addrs {
		if addr != "" {
			count++
		}
	}
	return count
}

// votes reports whether replica i is a voter. Up to f voters may be faulty, and so may any replica that is not a voter.
func (c *cluster) votes(i int) bool { return c.voters().Has(i) }

// knowsID reports whether c.cfg holds the cluster's actual id, rather than one derived from its addresses.
func (c *cluster) knowsID() bool {
	if c.known == nil || c.cfg == nil {
		return false
	}
	_, known := c.known.ID()
	return known
}

// clientOptions returns the options for a pbftclient, which finds the current members by itself.
func (c *cluster) clientOptions() pbftclient.Options {
	o := c.separateOptions()
	clusterview.Share(&o, clusterview.Shared{Pool: &c.pool})
	return o
}

// separateOptions is like clientOptions, for a client that opens its own connections.
func (c *cluster) separateOptions() pbftclient.Options {
	if c.file == nil {
		return pbftclient.Options{Replicas: c.addrs}
	}
	o := pbftclient.FromConfig(c.file)
	o.Replicas, o.Key, o.ClientID = c.own, c.key, c.name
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
	first, err := c.first()
	if err == nil {
		err = c.adopt(first)
	}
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
		err = fmt.Errorf("%w: name the file by -c, or all replicas by --replicas", err)
	}
	if err != nil {
		return cli.BadConfig(err)
	}
	c.file, c.cfg = cfg, cfg
	if c.own == nil {
		c.own = addrsOf(cfg)
	}
	if len(c.own) != len(cfg.Nodes) {
		return cli.Misused(fmt.Errorf("--replicas names %d addresses, %s has %d nodes: name one for each",
			len(c.own), file, len(cfg.Nodes)))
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
	if n := len(addrs); n != 1 && n < 4 || n > config.MaxNodes {
		return fmt.Errorf("--replicas names %d addresses, allowed are 1 and 4 to %d: all replicas, by index",
			n, config.MaxNodes)
	}
	seen := map[string]int{}
	for i, a := range addrs {
		host, port, err := net.SplitHostPort(a)
		if p, perr := strconv.ParseUint(port, 10, 16); err != nil || host == "" || perr != nil || p == 0 {
			return fmt.Errorf("--replicas: address %d is %q, allowed is HOST:PORT with a port of 1 to 65535", i, a)
		}
		if j, twice := seen[a]; twice {
			return fmt.Errorf("--replicas: %s stands for replica %d and for replica %d", a, j, i)
		}
		seen[a] = i
	}
	return nil
}

func (c *cluster) dialer() membership.Dialer {
	return membership.Dialer{Key: c.key, Name: c.name, Options: wire.DialOptions(maxMessage), Pool: &c.pool}
}

// dialTLS opens a TLS connection to replica i for HTTP/1.1, with the replica's key pinned.
func (c *cluster) dialTLS(ctx context.Context, i int) (conn net.Conn, err error) {
	e := c.known.Endpoint(i)
	pinned, err := c.dialer().TLS(e.Key)
	if err != nil {
		return nil, err
	}
	pinned.NextProtos = []string{"http/1.1"}
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: askTimeout}, Config: pinned}
	for _, addr := range e.Addrs {
		if conn, err = dialer.DialContext(ctx, "tcp", addr); err == nil {
			break
		}
	}
	return conn, err
}

func (c *cluster) close() {
	for _, x := range c.open {
		_ = x.Close()
	}
	for _, l := range c.conns {
		if l != nil {
			_ = l.Close()
		}
	}
}
