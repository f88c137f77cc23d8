package gateway

import (
	"crypto/ed25519"
	"crypto/tls"
	"fmt"
	"net"
	"slices"

	"github.com/pbft-go/pbft/internal/identity"
)

// secure returns the function that performs the TLS handshake on the public port, or
// nil if the replicas have no keys.
func (s *Server) secure() (func(net.Conn) (net.Conn, error), error) {
	o := &s.o
	if o.Key == nil {
		if o.Certificate != "" {
			return nil, fmt.Errorf("certificate %s: the port speaks no TLS, since the configuration has no keys", o.Certificate)
		}
		return nil, nil
	}
	if err := s.setKey(o.Key, o.Config.Nodes[o.Index].Host); err != nil {
		return nil, err
	}
	choose := func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.own.Load(), nil }
	if o.Certificate != "" {
		others, err := identity.NewRenewed(o.Certificate, o.CertificateKey, func(err error) {
			s.log.Warn("the certificate of the public port stays as it was", "err", err)
		})
		if err != nil {
			return nil, err
		}
		choose = func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if h.ServerName == identity.ServerName {
				return s.own.Load(), nil
			}
			return others.Get(), nil
		}
	}
	throttle := identity.NewThrottle().BySource()
	config := &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		GetCertificate:              choose,
		NextProtos:                  []string{"http/1.1", "h2"}, // JSON is not served over HTTP/2
		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true, // as in identity.Config
	}
	if s.auth != nil {
		config.GetConfigForClient = askForKeys(config.Clone())
	}
	config = throttle.Config(config)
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

// setKey makes the certificate with which the replica proves its key.
func (s *Server) setKey(key ed25519.PrivateKey, host string) error {
	own, err := identity.Certificate(key, host)
	if err == nil {
		s.own.Store(&own)
	}
	return err
}

// askForKeys requests a client certificate only from clients that support Ed25519.
// Browsers do not, and would prompt their user for one.
func askForKeys(config *tls.Config) func(*tls.ClientHelloInfo) (*tls.Config, error) {
	config.ClientAuth = tls.RequestClientCert
	return func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.Contains(h.SignatureSchemes, tls.Ed25519) {
			return config, nil
		}
		return nil, nil
	}
}
