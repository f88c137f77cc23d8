//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const members = 3 // Three nodes tolerate one crash.

// etcd is a cluster of etcd nodes.
type etcd struct {
	target
	hosts     *cluster.Cluster
	endpoints []string
	http      map[string]string // http maps each endpoint to the URL at which that node accepts JSON.
}

// quota is etcd's storage limit, in bytes. etcd keeps old values too, so with the default of 2 GB it would soon refuse
// puts.
const quota = 64 << 30

// etcdFlags leaves everything at its default, except for the addresses and the quota. HTTP has a port of its own: if it
// shares a TLS port with gRPC, etcd serves gRPC through net/http, which halves its speed.
const etcdFlags = `--name n%d --initial-cluster n0=%s,n1=%s,n2=%s --quota-backend-bytes %d --listen-client-http-urls %s
	--listen-client-urls %[7]s --advertise-client-urls %[7]s --listen-peer-urls %[8]s --initial-advertise-peer-urls %[8]s`

const etcdClientTLSFlags = ` --cert-file etcd.pem --key-file etcd.pem.key --trusted-ca-file etcd.pem --client-cert-auth`

const etcdPeerTLSFlags = `
	--peer-cert-file etcd.pem --peer-key-file etcd.pem.key --peer-trusted-ca-file etcd.pem --peer-client-cert-auth`

// startEtcd starts etcd with mutual TLS on all connections, unless the cluster has no keys.
func startEtcd(ctx context.Context, c *cluster.Cluster) (system, error) {
	return startEtcdNodes(ctx, c, !c.NoKeys)
}

// startEtcdForPlainText is like startEtcd, but the nodes use TLS only with each other.
func startEtcdForPlainText(ctx context.Context, c *cluster.Cluster) (system, error) {
	return startEtcdNodes(ctx, c, false)
}

// startEtcdNodes starts the nodes. Node i runs on host i.
func startEtcdNodes(ctx context.Context, c *cluster.Cluster, clientTLS bool) (*etcd, error) {
	e := &etcd{hosts: c, http: map[string]string{}}
	e.Program = c.Programs["etcdctl"]
	flags := etcdFlags

	peerScheme := "http"
	if !c.NoKeys {
		peerScheme = "https"
		flags += etcdPeerTLSFlags
		if err := writeCertificate(c, c.Path("etcd.pem")); err != nil {
			return nil, err
		}
	}

	clientScheme := "http"
	if clientTLS {
		clientScheme = "https"
		flags += etcdClientTLSFlags
		e.Certificate = c.Path("etcd.pem")
	}

	peer := func(i int) string { return fmt.Sprintf("%s://%s:%d", peerScheme, c.Address(i), cluster.PeerPort) }
	for i := range members {
		endpoint := fmt.Sprintf("%s://%s", clientScheme, c.Endpoint(i))
		e.endpoints = append(e.endpoints, endpoint)
		e.http[endpoint] = fmt.Sprintf("%s://%s:%d", clientScheme, c.Address(i), cluster.Port+1)

		line := fmt.Sprintf(flags, i, peer(0), peer(1), peer(2), int64(quota), e.http[endpoint], endpoint, peer(i))
		if err := e.start(c, i, fmt.Sprint("n", i), c.Command("etcd", strings.Fields(line)...)); err != nil {
			return nil, err
		}
	}
	return e, c.Await(ctx, func() (err error) {
		e.Endpoint, err = e.leader(ctx)
		return err
	})
}

// keySuffix is appended to the name of a certificate file to get the name of its key file.
const keySuffix = ".key"

// writeCertificate writes a self-signed certificate to file, and a new Ed25519 key next to it. All of etcd's nodes and
// clients present this certificate and trust no other. The handshakes cost the same as if each had its own certificate.
func writeCertificate(c *cluster.Cluster, file string) error {
	key, err := keys.MakeKey(file + keySuffix)
	if err != nil {
		return err
	}

	// A node also checks the address that a peer calls from, which on the loopback device is 127.0.0.1.
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "etcd"},
		NotBefore:             time.Now(),
		NotAfter:              time.Now().AddDate(1, 0, 0),
		IsCA:                  true,
		BasicConstraintsValid: true,
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	for i := range members {
		template.IPAddresses = append(template.IPAddresses, net.ParseIP(c.Address(i)))
	}

	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	return os.WriteFile(file, keys.PEM(der), 0o600)
}

// leader returns the leader's endpoint. It fails unless every node knows of a leader.
func (c *etcd) leader(ctx context.Context) (endpoint string, err error) {
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return c.hosts.Dial(ctx, cluster.Clients, address)
	}
	client, err := connect(c.Certificate, c.endpoints[0], grpc.WithContextDialer(dial))
	if err != nil {
		return "", err
	}
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for _, e := range c.endpoints {
		s, err := client.Status(ctx, e)
		switch {
		case err != nil:
			return "", fmt.Errorf("%s: %w", e, err)
		case s.Leader == 0:
			return "", fmt.Errorf("%s does not know of a leader", e)
		case s.Leader == s.Header.MemberId:
			endpoint = e
		}
	}
	if endpoint == "" {
		return "", errors.New("the leader has just changed")
	}
	return endpoint, nil
}

// aimAtLeader directs later loads to the current leader, which spares the followers the work of forwarding requests.
func (c *etcd) aimAtLeader(ctx context.Context) (err error) {
	if c.Endpoint, err = c.leader(ctx); err != nil {
		return err
	}
	c.HTTP = c.http[c.Endpoint]
	c.Primary = slices.Index(c.endpoints, c.Endpoint)
	return nil
}

func (c *etcd) measure(ctx context.Context, l *load) (*figures, error) {
	if err := c.aimAtLeader(ctx); err != nil {
		return nil, err
	}
	return c.target.measure(ctx, l)
}
