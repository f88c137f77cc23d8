package gateway

import (
	"crypto/ed25519"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// A tlsPort performs the TLS handshakes of the public port, and holds the certificates with which the replica proves
// its key. It is safe for concurrent use once setUp has returned. The zero value serves plaintext.
type tlsPort struct {
	handshake    func(net.Conn) (net.Conn, error)  // handshake is nil for plaintext.
	own          atomic.Pointer[keys.Certificates] // own holds the replica's certificates, or nil for plaintext.
	asksForKeys  bool                              // asksForKeys is set if clients have keys.
	done, failed atomic.Uint64                     // done and failed count the handshakes by their outcome.
	redeemed     redeemed                          // redeemed holds the requests that have paid for a handshake.
}

// setUp prepares the handshake, unless the replicas have no keys.
func (p *tlsPort) setUp(o *Options, log *slog.Logger) error {
	p.asksForKeys = o.Auth != nil
	if o.Key == nil {
		if o.Certificate != "" {
			return fmt.Errorf("cannot use the certificate %s: the port does not use TLS, because the configuration has no keys",
				o.Certificate)
		}
		return nil
	}

	if err := p.setKey(o.Key, o.Config.Nodes[o.Index].Host); err != nil {
		return err
	}

	// The certificates are loaded for each handshake, because a new epoch may give the replica another key.
	choose := func(h *tls.ClientHelloInfo) (*tls.Certificate, error) { return p.own.Load().For(h), nil }
	if o.Certificate != "" {
		others, err := keys.NewRenewed(o.Certificate, o.CertificateKey, func(err error) {
			log.Warn("cannot reload the certificate of the public port; keeping the previous one", "err", err)
		})
		if err != nil {
			return err
		}
		if host := o.Config.Nodes[o.Index].Host; others.Get().Leaf.VerifyHostname(host) == nil {
			log.Warn("the certificate of --tls-cert names the replica's own host, so callers that dial that host "+
				"must trust its authority; to let them use cluster.crt, issue it for another name", "host", host)
		}
		choose = func(h *tls.ClientHelloInfo) (*tls.Certificate, error) { return p.own.Load().Or(others.Get(), h), nil }
	}

	throttle := keys.NewThrottle().BySource()
	config := throttle.Config(&tls.Config{GetConfigForClient: p.negotiate(&tls.Config{
		MinVersion:                  tls.VersionTLS13,
		GetCertificate:              choose,
		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true, // See keys.Config for the reason.
	})})

	p.handshake = func(raw net.Conn) (net.Conn, error) {
		waits := throttle.Conn(raw)
		defer waits.End()

		c := tls.Server(waits, config)
		if err := c.Handshake(); err != nil {
			p.failed.Add(1)
			return nil, err
		}
		p.done.Add(1)

		// Programs may open many connections before they use any, so this cannot wait for the first call.
		if p.showsKnownKey(c, o.Auth) {
			waits.Refund()
		}
		return c, nil
	}
	return nil
}

// setKey creates and installs the certificates with which the replica proves its key.
func (p *tlsPort) setKey(key ed25519.PrivateKey, host string) error {
	own, err := keys.NewCertificates(key, host)
	if err == nil {
		p.own.Store(own)
	}
	return err
}

// negotiate returns a function that completes the TLS settings for one client.
func (p *tlsPort) negotiate(common *tls.Config) func(*tls.ClientHelloInfo) (*tls.Config, error) {
	return func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		c := common.Clone()
		c.NextProtos = protocolsFor(h)

		// Request a certificate only from clients that support Ed25519. The others could not present their key anyway, and a
		// browser would prompt its user for one.
		// Even if clients have no keys, "pbft found" shows one.
		wantsKey := p.asksForKeys || h.ServerName == keys.ServerName
		if wantsKey && slices.Contains(h.SignatureSchemes, tls.Ed25519) {
			c.ClientAuth = tls.RequestClientCert
		}
		return c, nil
	}
}

// protocolsFor returns the application protocols to offer a client, in order of preference. The port serves gRPC over
// HTTP/2 and JSON over HTTP/1.1, but curl and browsers offer both protocols when they want JSON. HTTP/2 is therefore
// preferred only if the client looks like a gRPC client.
func protocolsFor(h *tls.ClientHelloInfo) []string {
	if slices.Contains(h.SupportedProtos, "grpc-exp") || h.ServerName == keys.ServerName {
		return []string{"h2", "http/1.1"}
	}
	return []string{"http/1.1", "h2"}
}

// isOwnKey reports whether key is the current key of this replica.
func (p *tlsPort) isOwnKey(key crypto.PublicKey) bool {
	own := p.own.Load()
	return own != nil && own.Key().Equal(key)
}
