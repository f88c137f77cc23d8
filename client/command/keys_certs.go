package command

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

func (p *program) certsCommand() *cobra.Command {
	var partial bool
	var only int
	cmd := &cobra.Command{
		Use:   "certs [FILE]",
		Short: "Write the replicas' certificates to a file for curl and other tools",
		Long: `certs asks every replica for its certificates and writes them all to FILE (default:
standard output), for use with curl --cacert FILE or grpcurl -cacert FILE. It accepts
only certificates that come from the replica's key and are restricted to its host.
Run it again whenever a replica is added, moves or changes its key. All voters must
answer, unless --partial or --replica is given. On a host without an administrator's
key, certs uses the replica's key.`,
		Args:   cli.Args(0, 1, "one file"),
		PreRun: func(*cobra.Command, []string) { p.options.defaultToHostKey() },
	}
	asJSON := cli.JSONFlag(cmd)
	cmd.RunE = p.withQuorum(func(ctx context.Context, c *cluster, args []string) error {
		if c.cfg == nil || !c.cfg.Keyed() {
			return cli.Misused(errors.New("the replicas have no certificates, because the configuration lists no keys"))
		}
		var all []byte
		var err error
		if cmd.Flags().Changed("replica") {
			all, err = c.certificatesOf(ctx, only)
		} else {
			all, err = p.certificates(ctx, c, partial)
		}
		if err != nil {
			return err
		}
		if len(args) == 0 {
			return p.report(*asJSON, certsJSON{PEM: string(all)}, all)
		}
		if err := os.WriteFile(args[0], all, 0o644); err != nil {
			return err
		}
		return p.report(*asJSON, certsJSON{PEM: string(all), File: args[0]}, nil)
	})
	cmd.Flags().BoolVar(&partial, "partial", false,
		"leave out the replicas that do not answer, or whose certificates are refused")
	cmd.Flags().IntVar(&only, "replica", 0, "write only the certificates of the replica with this `INDEX`")
	return cmd
}

// certsJSON is the output of certs --json.
type certsJSON struct {
	PEM  string `json:"pem"`
	File string `json:"file,omitempty"`
}

// certificates returns the certificates of all replicas, in PEM format.
func (p *program) certificates(ctx context.Context, c *cluster, partial bool) (all []byte, err error) {
	shown := make([]keys.Stored, c.n())
	errs := make([]error, c.n())
	var wg sync.WaitGroup
	for i, addr := range c.addrs {
		if addr != "" {
			wg.Go(func() { shown[i], errs[i] = c.fetchCertificates(ctx, i) })
		}
	}
	wg.Wait()
	for i, addr := range c.addrs {
		if addr == "" {
			continue
		}
		err := errs[i]
		if err == nil {
			err = c.checkCertificates(i, shown[i])
		}
		switch {
		case err == nil:
			all = append(all, shown[i].PEM()...)
		case c.votes(i) && !partial:
			return nil, fmt.Errorf("replica %d at %s: %w\n--partial leaves out such replicas", i, addr, err)
		default:
			p.names.Notef(p.stderr, "warning: left out replica %d at %s: %v", i, addr, err)
		}
	}
	if len(all) == 0 {
		return nil, errors.New("no replica has presented a valid certificate")
	}
	return all, nil
}

// certificatesOf returns the certificates of one replica, in PEM format.
func (c *cluster) certificatesOf(ctx context.Context, i int) ([]byte, error) {
	if err := c.checkIndex(i); err != nil {
		return nil, err
	}
	shown, err := c.fetchCertificates(ctx, i)
	if err == nil {
		err = c.checkCertificates(i, shown)
	}
	if err != nil {
		return nil, fmt.Errorf("replica %d at %s: %w", i, c.addrs[i], err)
	}
	return shown.PEM(), nil
}

// checkIndex returns nil if the cluster has a replica with the index that the user has given.
func (c *cluster) checkIndex(i int) error {
	switch {
	case i < 0 || i >= c.n():
		return cli.Misused(fmt.Errorf("the replica's index must be between 0 and %d, got %d", c.n()-1, i))
	case c.addrs[i] == "":
		return cli.Misused(fmt.Errorf("replica %d was removed", i))
	}
	return nil
}

// fetchCertificates returns the certificates that replica i presents in a TLS handshake, with its key pinned.
func (c *cluster) fetchCertificates(ctx context.Context, i int) (keys.Stored, error) {
	conn, err := c.dialTLS(ctx, i)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	return conn.(*tls.Conn).ConnectionState().PeerCertificates, nil
}

// checkCertificates checks that the certificates make replica i an authority for its own host and no other.
func (c *cluster) checkCertificates(i int, shown keys.Stored) error {
	key, err := crypto.ParsePublicKey(c.Known.Endpoint(i).Key)
	if err != nil {
		return err
	}
	var first error
	for _, host := range c.hostsOf(i) {
		err := shown.Check(key, host)
		if errors.Is(err, keys.ErrSubdomains) {
			return membership.ErrTooOld
		}
		if err == nil {
			return nil
		}
		first = cmp.Or(first, err)
	}
	return fmt.Errorf("%w: the replica is faulty, or its configuration file names another host for it", first)
}

// hostsOf returns the hosts that a replica's certificate may name: the host in the configuration, the hosts at which
// this client reaches the replica, and the host that f+1 replicas report. The last of these matters to a client that
// reaches the cluster through tunnels.
func (c *cluster) hostsOf(i int) (hosts []string) {
	if i < len(c.cfg.Nodes) {
		hosts = append(hosts, c.cfg.Nodes[i].Host)
	}
	for _, addr := range c.Known.Endpoint(i).Addrs {
		host, _, _ := net.SplitHostPort(addr) // This cannot fail, because addr was joined from a host and a port.
		hosts = append(hosts, host)
	}
	var reported quorum.Tally[string]
	name := fmt.Sprintf("nodes[%d].host", i)
	for from, r := range c.Found.Responses {
		for _, v := range r.GetPresent().GetValues() {
			if v.GetName() == name {
				reported.Add(from, v.GetValue())
				break
			}
		}
	}
	if host, ok := reported.Agreed(c.voters()); ok {
		hosts = append(hosts, host)
	}
	return slices.Compact(hosts)
}
