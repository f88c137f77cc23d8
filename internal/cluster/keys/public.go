package keys

import (
	"bytes"
	gocrypto "crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"net"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// Certificates holds the certificates of a replica's public port. All of them are derived from its key and its host.
// There are three, because no single certificate is accepted by all TLS libraries.
type Certificates struct {
	// own is the self-signed certificate for the replica's key. Its chain also includes the ecdsa certificate, so that one
	// handshake delivers both.
	own tls.Certificate

	// server has the same key and is issued by own. It exists because rustls refuses a server that presents a CA
	// certificate.
	server tls.Certificate

	// ecdsa is for clients without Ed25519, such as BoringSSL. It is self-signed and stored alongside own instead of being
	// issued by it, because BoringSSL cannot check name constraints on IP addresses.
	ecdsa tls.Certificate
}

// NewCertificates returns the certificates of the replica with the given key and host.
func NewCertificates(key ed25519.PrivateKey, host string) (*Certificates, error) {
	own, err := Certificate(key, host)
	if err != nil {
		return nil, err
	}
	t := template(Public(key))
	t.Subject.CommonName += " server"
	t.SerialNumber.Add(t.SerialNumber, big.NewInt(1))
	t.DNSNames, t.IPAddresses = namesOf(host)
	server, err := issue(t, own.Leaf, key, key)
	if err != nil {
		return nil, err
	}
	derived, err := deriveECDSA(key)
	if err != nil {
		return nil, err
	}
	point, err := derived.PublicKey.Bytes()
	if err != nil {
		return nil, fmt.Errorf("encoding the ECDSA key: %w", err)
	}
	endorsement := crypto.NewSigner(key).Sign(crypto.ClusterID{}, tagECDSA, point)
	t = ecdsaAuthority(Public(key), host, endorsement[:])
	second, err := issue(t, t, derived, derived)
	if err != nil {
		return nil, err
	}
	own.Certificate = append(own.Certificate, second.Leaf.Raw)
	return &Certificates{own: own, server: server, ecdsa: second}, nil
}

// deriveECDSA derives a P-256 key from a replica's key, so that there is no second secret to keep.
func deriveECDSA(key ed25519.PrivateKey) (*ecdsa.PrivateKey, error) {
	const size, attempts = 32, 8 // Only one scalar in 2^32 is out of range.
	scalars, err := hkdf.Key(sha256.New, key.Seed(), nil, "pbft1/ecdsa", size*attempts)
	if err != nil {
		return nil, fmt.Errorf("deriving the ECDSA key: %w", err)
	}
	for scalar := range slices.Chunk(scalars, size) {
		if derived, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar); err == nil {
			return derived, nil
		}
	}
	return nil, errors.New("deriving the ECDSA key: no scalar is in range")
}

// tagECDSA is the tag under which a replica signs its ECDSA key.
const tagECDSA crypto.Tag = "pbft1/ecdsa\x00"

// ecdsaAuthority returns the template for the ECDSA certificate. endorsement is the replica's signature over the ECDSA
// key, which lets anybody verify whose key it is. It is stored as the subject key identifier, a field that all
// libraries treat as opaque.
func ecdsaAuthority(key crypto.PublicKey, host string, endorsement []byte) *x509.Certificate {
	t := authority(key, host)
	t.Subject.CommonName += " ecdsa"
	t.SubjectKeyId = endorsement
	return t
}

// Key returns the replica's public key.
func (c *Certificates) Key() crypto.PublicKey { return c.own.Leaf.PublicKey.(ed25519.PublicKey) }

// Stored returns the certificates that clients store in cluster.crt.
func (c *Certificates) Stored() Stored { return Stored{c.own.Leaf, c.ecdsa.Leaf} }

// For returns the certificate that suits the client that sent h.
func (c *Certificates) For(h *tls.ClientHelloInfo) *tls.Certificate {
	switch {
	case !slices.Contains(h.SignatureSchemes, tls.Ed25519):
		return &c.ecdsa
	case h.ServerName == ServerName:
		return &c.own
	}
	return &c.server
}

// Or chooses between the replica's own certificates and another one that its operator provides. A handshake does not
// reveal which roots the client trusts, so the choice depends on the name that the client dialled. The client gets the
// operator's certificate if it is valid for that name, or if the replica's own certificates are not.
func (c *Certificates) Or(other *tls.Certificate, h *tls.ClientHelloInfo) *tls.Certificate {
	if h.ServerName != ServerName && (!covers(c.server.Leaf, h) || c.prefers(other.Leaf, h)) {
		return other
	}
	return c.For(h)
}

// prefers reports whether a client that has dialled the replica's host expects the other certificate.
func (c *Certificates) prefers(other *x509.Certificate, h *tls.ClientHelloInfo) bool {
	if h.ServerName != "" {
		return covers(other, h)
	}
	named := func(ip net.IP) bool { return slices.ContainsFunc(other.IPAddresses, ip.Equal) }
	if h.Conn != nil {
		if local, ok := h.Conn.LocalAddr().(*net.TCPAddr); ok && named(local.IP) {
			return true
		}
	}
	browser := !slices.Contains(h.SignatureSchemes, tls.Ed25519) && slices.Contains(h.SupportedProtos, "http/1.1")
	return slices.ContainsFunc(c.server.Leaf.IPAddresses, named) || (browser && covers(other, h))
}

// covers reports whether a certificate can be valid for the host that a client has dialled. A client that sends no name
// has dialled an IP address, and behind address translation we cannot tell which one.
func covers(c *x509.Certificate, h *tls.ClientHelloInfo) bool {
	if h.ServerName == "" {
		return len(c.IPAddresses) > 0
	}
	return c.VerifyHostname(h.ServerName) == nil
}

// Stored holds one replica's part of cluster.crt: the certificate of its key, and then the one for
// clients without Ed25519. Replicas of earlier releases have only the first.
type Stored []*x509.Certificate

// PEM returns the certificates as they appear in cluster.crt.
func (s Stored) PEM() (text []byte) {
	for _, c := range s {
		text = append(text, PEM(c.Raw)...)
	}
	return text
}

// ErrSubdomains is returned for a certificate made by an earlier release. Such a certificate is correct, except that
// its holder can also sign for the subdomains of its host.
var ErrSubdomains = errors.New("its certificate was made by an earlier release, and also covers the subdomains of " +
	"its host")

// Check returns nil if s is exactly what a correct replica with the given key and host would produce. No deviation is
// accepted, because storing a certificate means trusting its holder with everything that it permits, and TLS libraries
// differ in how they interpret unusual certificates.
func (s Stored) Check(key crypto.PublicKey, host string) error {
	if len(s) != 1 && len(s) != 2 {
		return fmt.Errorf("it has %d certificates instead of 2", len(s))
	}
	if !key.Equal(s[0].PublicKey) {
		return errors.New("its certificate is for another key")
	}
	wrong := fmt.Errorf("its certificate is not restricted to the host %s", host)
	anyKey := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	t := authority(key, host)
	if !matches(s[0], t, anyKey) {
		t.ExcludedDNSDomains = nil
		if len(s) == 1 && matches(s[0], t, anyKey) {
			return ErrSubdomains
		}
		return wrong
	}
	if len(s) == 1 {
		return nil
	}
	anyECDSA, err := deriveECDSA(anyKey)
	if err != nil {
		return err
	}
	second, ok := s[1].PublicKey.(*ecdsa.PublicKey)
	if !ok || second.Curve != elliptic.P256() ||
		!matches(s[1], ecdsaAuthority(key, host, s[1].SubjectKeyId), anyECDSA) {
		return wrong
	}
	point, err := second.Bytes()
	if err != nil || crypto.Verify(key, crypto.ClusterID{}, tagECDSA, point, s[1].SubjectKeyId) != nil {
		return errors.New("its ECDSA certificate is not signed by its key")
	}
	return nil
}

// matches reports whether c is self-signed and was made from the template t. anyKey must be of the same type as c's
// key; it is used only to sign a certificate for comparison.
func matches(c, t *x509.Certificate, anyKey gocrypto.Signer) bool {
	want, err := create(t, t, c.PublicKey, anyKey)
	return err == nil && bytes.Equal(c.RawTBSCertificate, want.RawTBSCertificate) && c.CheckSignatureFrom(c) == nil
}
