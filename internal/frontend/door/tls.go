package door

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Certificates describes the TLS of a proxy.
type Certificates struct {
	// CertFile and KeyFile hold the proxy's certificate, and CAFile the authorities that issue those of its callers.
	// If CAFile is empty, callers need no certificate, so the proxy must check their passwords.
	CertFile, KeyFile, CAFile string
	// CRLFile, if it is not empty, holds revocation lists. As in etcd, only their serial numbers matter.
	CRLFile string
	// Hostnames, if it is not empty, lists the hosts for one of which a caller's certificate must be valid.
	Hostnames []string

	// These fields are those of tls.Config.
	MinVersion, MaxVersion uint16
	CipherSuites           []uint16
}

// Load returns a configuration that reads the files again for each connection. While they are invalid, as they are
// halfway through a renewal, the last valid ones remain in use.
func (c *Certificates) Load(log *slog.Logger) (*tls.Config, error) {
	valid, err := c.read()
	if err != nil {
		return nil, err
	}

	var mu sync.Mutex
	warning := rate.Sometimes{Interval: time.Minute}
	reload := func(*tls.ClientHelloInfo) (*tls.Config, error) {
		mu.Lock()
		defer mu.Unlock()

		renewed, err := c.read()
		if err != nil {
			warning.Do(func() { log.Warn("the previous certificates remain in use", "err", err) })
			return valid, nil
		}
		valid = renewed
		return valid, nil
	}
	return &tls.Config{GetConfigForClient: reload}, nil
}

func (c *Certificates) read() (*tls.Config, error) {
	own, err := tls.LoadX509KeyPair(c.CertFile, c.KeyFile)
	if err != nil {
		return nil, fmt.Errorf("cannot load the certificate %s with the key %s: %w", c.CertFile, c.KeyFile, err)
	}

	config := &tls.Config{
		Certificates: []tls.Certificate{own},
		MinVersion:   max(c.MinVersion, tls.VersionTLS12),
		MaxVersion:   c.MaxVersion,
		CipherSuites: c.CipherSuites,
		// curl and browsers offer both protocols, and only over HTTP/1.1 does each of their calls get a connection of its
		// own, which etcd's API needs. gRPC clients offer only h2, and package ingress serves gRPC over HTTP/1.1.
		NextProtos: []string{"http/1.1", "h2"},
	}
	if c.CAFile != "" {
		if err := c.requireOfCallers(config); err != nil {
			return nil, err
		}
	}
	return config, nil
}

// requireOfCallers makes a configuration require client certificates.
func (c *Certificates) requireOfCallers(config *tls.Config) error {
	text, err := os.ReadFile(c.CAFile)
	if err != nil {
		return err
	}
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(text) {
		return fmt.Errorf("%s contains no certificate in PEM format", c.CAFile)
	}

	revoked := map[string]bool{}
	if c.CRLFile != "" {
		if err := readRevoked(c.CRLFile, revoked); err != nil {
			return err
		}
	}

	config.ClientAuth = tls.RequireAndVerifyClientCert
	config.ClientCAs = authorities
	// Unlike VerifyPeerCertificate, this also checks resumed sessions.
	config.VerifyConnection = func(s tls.ConnectionState) error {
		if err := c.checkCaller(s.PeerCertificates, revoked); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
		}
		return nil
	}
	return nil
}

// readRevoked adds the serial numbers from a file, which holds one list in DER or any number in PEM, to revoked.
func readRevoked(file string, revoked map[string]bool) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}

	block, rest := pem.Decode(text)
	if block == nil {
		block = &pem.Block{Bytes: text}
		rest = nil
	}

	for ; block != nil; block, rest = pem.Decode(rest) {
		list, err := x509.ParseRevocationList(block.Bytes)
		if err != nil {
			return fmt.Errorf("%s must hold a revocation list of version 2: %w", file, err)
		}
		for _, entry := range list.RevokedCertificateEntries {
			revoked[entry.SerialNumber.String()] = true
		}
	}
	return nil
}

// checkCaller applies the further restrictions to a chain that the authorities have issued.
func (c *Certificates) checkCaller(chain []*x509.Certificate, revoked map[string]bool) error {
	for _, certificate := range chain {
		if revoked[certificate.SerialNumber.String()] {
			return fmt.Errorf("%s has revoked the serial number %x", c.CRLFile, certificate.SerialNumber)
		}
	}

	validFor := func(host string) bool { return chain[0].VerifyHostname(host) == nil }
	if len(c.Hostnames) > 0 && !slices.ContainsFunc(c.Hostnames, validFor) {
		return fmt.Errorf("it is valid for none of the hosts %q", c.Hostnames)
	}
	return nil
}
