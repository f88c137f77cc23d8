package gateway

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"fmt"
	"net"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/identity"
)

// secure returns the function that performs the TLS handshake on the public port, or
// nil if the replicas have no keys.
func (s *Server) secure() (func(net.Conn) (net.Conn, error), error) {
	o := &s.o
	if o.Key == nil {
		if o.Certificate != "" {
			return nil, fmt.Errorf("certificate %s: the port speaks no TLS, since the configuration has no keys",
				o.Certificate)
		}
		return nil, nil
	}
	if err := s.setKey(o.Key, o.Config.Nodes[o.Index].Host); err != nil {
		return nil, err
	}
	choose := func(h *tls.ClientHelloInfo) (*tls.Certificate, error) { return s.own.Load().For(h), nil }
	if o.Certificate != "" {
		others, err := identity.NewRenewed(o.Certificate, o.CertificateKey, func(err error) {
			s.log.Warn("the certificate of the public port stays as it was", "err", err)
		})
		if err != nil {
			return nil, err
		}
		if host := o.Config.Nodes[o.Index].Host; others.Get().Leaf.VerifyHostname(host) == nil {
			s.log.Warn("the certificate of --tls-cert names the replica's own host, so programs that dial that host "+
				"must trust its authority; to let them use cluster.crt, issue it for another name", "host", host)
		}
		choose = func(h *tls.ClientHelloInfo) (*tls.Certificate, error) { return s.own.Load().Or(others.Get(), h), nil }
	}
	throttle := identity.NewThrottle().BySource()
	config := throttle.Config(&tls.Config{GetConfigForClient: s.negotiate(&tls.Config{
		MinVersion:                  tls.VersionTLS13,
		GetCertificate:              choose,
		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true, // See identity.Config for the reason.
	})})
	return func(raw net.Conn) (net.Conn, error) {
		waits := throttle.Conn(raw)
		defer waits.End()
		c := tls.Server(waits, config)
		if err := c.Handshake(); err != nil {
			s.handshakesFailed.Add(1)
			return nil, err
		}
		s.handshakesDone.Add(1)
		return c, nil
	}, nil
}

// setKey creates and installs the certificates with which the replica proves its key.
func (s *Server) setKey(key ed25519.PrivateKey, host string) error {
	own, err := identity.NewCertificates(key, host)
	if err == nil {
		s.own.Store(own)
	}
	return err
}

// negotiate returns a function that completes the TLS settings for one client.
func (s *Server) negotiate(common *tls.Config) func(*tls.ClientHelloInfo) (*tls.Config, error) {
	return func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		c := common.Clone()
		c.NextProtos = protocolsFor(h)
		// Request a certificate only from clients that support Ed25519. The others could not present their key anyway, and a
		// browser would prompt its user for one.
		if s.auth != nil && slices.Contains(h.SignatureSchemes, tls.Ed25519) {
			c.ClientAuth = tls.RequestClientCert
		}
		return c, nil
	}
}

// protocolsFor returns the application protocols to offer a client, in order of preference. The port serves gRPC over
// HTTP/2 and JSON over HTTP/1.1, but curl and browsers offer both protocols when they want JSON. HTTP/2 is therefore
// preferred only if the client looks like a gRPC client.
func protocolsFor(h *tls.ClientHelloInfo) []string {
	if slices.Contains(h.SupportedProtos, "grpc-exp") || h.ServerName == identity.ServerName {
		return []string{"h2", "http/1.1"}
	}
	return []string{"http/1.1", "h2"}
}

// mayWatch returns nil if the caller may read this replica's status and metrics. The replica's own
// key needs no grant for that, so that no administrator can lock an operator out.
func (s *Server) mayWatch(ctx context.Context) error {
	if s.caller(ctx).operator {
		return nil
	}
	return s.mayRead(ctx)
}

// isOwnKey reports whether key is the current key of this replica.
func (s *Server) isOwnKey(key crypto.PublicKey) bool {
	own := s.own.Load()
	return own != nil && own.Key().Equal(key)
}
