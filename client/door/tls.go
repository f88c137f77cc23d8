package door

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// tlsInterval is the time between two looks at the files, and at the certificates of the open connections.
const tlsInterval = 500 * time.Millisecond

// Certificates describes the TLS of a proxy.
type Certificates struct {
	// CertFile and KeyFile hold the proxy's certificate, and CAFile the authorities that issue those of its callers.
	// If CAFile is empty, callers need no certificate, so the proxy must check their passwords.
	CertFile, KeyFile, CAFile string
	// CRLFile, if it is not empty, holds revocation lists.
	CRLFile string
	// Hostnames, if it is not empty, lists the hosts for one of which a caller's certificate must be valid.
	Hostnames []string
	// PreferHTTP2 chooses HTTP/2 for the callers that offer both versions, without which a browser can have only six calls
	// and feeds open. etcd's API needs HTTP/1.1 instead, so that each call of curl gets a connection of its own. gRPC
	// works either way, since its clients offer only h2, and package ingress also serves it over HTTP/1.1.
	PreferHTTP2 bool

	// These fields are those of tls.Config.
	MinVersion, MaxVersion uint16
	CipherSuites           []uint16
}

// A TLS secures the ports of one proxy with the latest valid contents of each of its files. It is safe for concurrent
// use.
type TLS struct {
	c      Certificates
	log    *slog.Logger
	config *tls.Config           // config holds the keys of the session tickets, so all connections share it.
	trust  atomic.Pointer[trust] // trust is nil if callers need no certificate.
	passes sync.Map              // passes holds each open *pass as a key. The limit on a port's connections bounds it.

	mu          sync.Mutex
	own         source[tls.Certificate]
	authorities source[[]*x509.Certificate]
	lists       source[[]revocations]
	overdue     rate.Sometimes // overdue limits the warnings about an overdue list.
}

// Load reads the files. Their later changes and faults go to log.
func (c *Certificates) Load(log *slog.Logger) (*TLS, error) {
	t := &TLS{c: *c, log: log, overdue: rate.Sometimes{Interval: faultInterval}}
	t.config = &tls.Config{GetConfigForClient: t.configFor}
	t.own = source[tls.Certificate]{files: []string{c.CertFile, c.KeyFile}, parse: t.parseOwn}
	t.own.what = fmt.Sprintf("the certificate %s with the key %s", c.CertFile, c.KeyFile)
	t.authorities = source[[]*x509.Certificate]{files: []string{c.CAFile}, parse: c.parseAuthorities}
	t.authorities.what = "the authorities"
	t.lists = source[[]revocations]{what: "the revocations", files: []string{c.CRLFile}, parse: c.parseLists}

	t.refresh(true)
	if err := cmp.Or(t.own.err, t.authorities.err, t.lists.err); err != nil {
		return nil, err
	}
	return t, nil
}

// parseOwn refuses an expired certificate only if the one in use is still valid, so never at the start.
func (t *TLS) parseOwn(texts [][]byte) (tls.Certificate, error) {
	chain, err := keys.StrictPEM(texts[0])
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", t.c.CertFile, err)
	}
	key, err := keys.StrictPEM(texts[1])
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", t.c.KeyFile, err)
	}

	next, err := tls.X509KeyPair(chain, key)
	inUse := t.own.value.Leaf
	if err != nil || inUse == nil {
		return next, err
	}

	if now := time.Now(); now.After(next.Leaf.NotAfter) && !now.After(inUse.NotAfter) {
		return next, fmt.Errorf("it expired at %s", next.Leaf.NotAfter.Format(time.RFC3339))
	}
	return next, nil
}

// refresh brings each source up to date, and returns what is then in force. See source.refresh for thorough.
func (t *TLS) refresh(thorough bool) (tls.Certificate, *trust) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.own.refresh(thorough, t.log)
	newAuthorities := t.authorities.refresh(thorough, t.log)
	newLists := t.lists.refresh(thorough, t.log)
	if t.authorities.value != nil && (newAuthorities || newLists) {
		t.renewTrust()
	}
	return t.own.value, t.trust.Load()
}

// renewTrust puts the authorities and the lists into force. The caller holds t.mu.
func (t *TLS) renewTrust() {
	next := newTrust(&t.c, t.authorities.value, t.lists.value)
	t.trust.Store(next)

	// The refusals of their callers can only say that the authority is unknown.
	for _, a := range t.authorities.value {
		if !slices.Contains(next.anchors, a) {
			t.log.Info("an authority has been revoked, and vouches for nobody", "subject", fmt.Sprintf("%.100v", a.Subject),
				"serial", fmt.Sprintf("%x", a.SerialNumber))
		}
	}
}

// follow applies changes of the files to the open connections until ctx ends.
func (t *TLS) follow(ctx context.Context) {
	for wait.Sleep(ctx, tlsInterval) {
		t.refresh(true)
		t.reviewPasses()
		t.warn()
	}
}

// warn logs the faults of the files.
func (t *TLS) warn() {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.own.warn(t.log)
	t.authorities.warn(t.log)
	t.lists.warn(t.log)
	if err := checkDue(t.lists.value); err != nil {
		t.overdue.Do(func() {
			t.log.Warn("a revocation list is overdue, so later revocations are missing; replace it with the current one",
				"file", t.c.CRLFile, "err", err)
		})
	}
}

// configFor returns the configuration for one handshake.
func (t *TLS) configFor(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	own, trust := t.refresh(false)
	config := &tls.Config{
		Certificates: []tls.Certificate{own},
		MinVersion:   max(t.c.MinVersion, tls.VersionTLS12),
		MaxVersion:   t.c.MaxVersion,
		CipherSuites: t.c.CipherSuites,
		NextProtos:   []string{"http/1.1", "h2"},
	}
	if t.c.PreferHTTP2 {
		config.NextProtos = []string{"h2", "http/1.1"}
	}
	if trust == nil {
		return config, nil
	}

	config.ClientAuth = tls.RequireAndVerifyClientCert
	config.ClientCAs = trust.pool
	// Unlike VerifyPeerCertificate, this also checks resumed sessions.
	config.VerifyConnection = func(s tls.ConnectionState) error {
		if err := trust.checkHandshake(s); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
		}
		if p, ok := hello.Conn.(*pass); ok {
			p.issue(s, trust)
		}
		return nil
	}
	return config, nil
}

// secure performs the handshake of a port's connection.
func (t *TLS) secure(raw net.Conn) (net.Conn, error) {
	if t.c.CAFile != "" {
		raw = newPass(raw, t)
	}
	conn := tls.Server(raw, t.config)
	return conn, conn.Handshake()
}
