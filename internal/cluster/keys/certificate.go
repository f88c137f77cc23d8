package keys

import (
	gocrypto "crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/netip"
	"time"

	"github.com/pbft-go/pbft/crypto"
)

// Certificates never expire. Trust rests on the key alone, and an expired certificate would only stop the cluster.
var (
	notBefore = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	notAfter  = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
)

// Certificate returns a replica's self-signed certificate. Its bytes are the same on every start, so that clients can
// store it.
func Certificate(key ed25519.PrivateKey, host string) (tls.Certificate, error) {
	t := authority(Public(key), host)
	return issue(t, t, key, key)
}

// ClientCertificate returns a certificate for a client's key. The name in it is purely informational.
func ClientCertificate(key Signer, name string) (tls.Certificate, error) {
	t := template(Public(key))
	t.Subject.CommonName = name
	issuer, inMemory := key.(ed25519.PrivateKey)
	if !inMemory { // The handshake proves the key. Nobody checks this signature, so it is not worth asking a token for.
		issuer = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	}
	return issue(t, t, key, issuer)
}

// Public returns the public half of a key.
func Public(key Signer) crypto.PublicKey { return key.Public().(ed25519.PublicKey) }

// template returns the fields that all certificates for the given key have in common.
func template(key crypto.PublicKey) *x509.Certificate {
	id := sha256.Sum256(key)
	id[0] &= 0x7f // A serial number must be positive.
	return &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(id[:16]),
		// The name is unique to the key, because some tools look up certificates by name.
		Subject:               pkix.Name{CommonName: "pbft " + hex.EncodeToString(id[:8])},
		NotBefore:             notBefore,
		NotAfter:              notAfter,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
	}
}

// authority returns the template for a certificate that clients store as a trusted root. It is a CA certificate,
// because Python and Node.js accept nothing else in that role. Its name constraints keep a faulty replica from signing
// for any host but its own.
func authority(key crypto.PublicKey, host string) *x509.Certificate {
	names, ips := namesOf(host)
	t := template(key)
	id := sha256.Sum256(key)
	t.SubjectKeyId = id[:20] // This is Go's default, spelt out so that a new Go version cannot change it.
	t.DNSNames = names
	t.IPAddresses = ips
	t.IsCA = true
	t.MaxPathLenZero = true
	t.KeyUsage |= x509.KeyUsageCertSign
	t.PermittedDNSDomainsCritical = true
	t.PermittedDNSDomains = names
	for _, name := range names {
		// Permitting a name also permits its subdomains, unless they are excluded.
		t.ExcludedDNSDomains = append(t.ExcludedDNSDomains, "."+name)
	}
	if len(names) == 0 {
		t.PermittedDNSDomains = []string{"invalid"} // No host has this name (RFC 2606).
	}
	for _, ip := range ips {
		t.PermittedIPRanges = append(t.PermittedIPRanges, &net.IPNet{IP: ip, Mask: net.CIDRMask(8*len(ip), 8*len(ip))})
	}
	if len(ips) == 0 {
		t.ExcludedIPRanges = []*net.IPNet{{IP: make(net.IP, 4), Mask: make(net.IPMask, 4)},
			{IP: make(net.IP, 16), Mask: make(net.IPMask, 16)}}
	}
	return t
}

// issue creates a certificate for key from the template t, signed with parentKey as the holder of parent.
func issue(t, parent *x509.Certificate, key, parentKey gocrypto.Signer) (tls.Certificate, error) {
	leaf, err := create(t, parent, key.Public(), parentKey)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}, nil
}

func create(t, parent *x509.Certificate, key gocrypto.PublicKey, parentKey gocrypto.Signer) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, t, parent, key, deterministic{parentKey})
	if err != nil {
		return nil, fmt.Errorf("certificate: %w", err)
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("certificate: %w", err)
	}
	return c, nil
}

// deterministic is a signer that uses no randomness, which for ECDSA means RFC 6979. This matters because OpenSSL
// accepts a self-signed certificate only if it is byte-for-byte identical to the stored one.
type deterministic struct{ gocrypto.Signer }

func (d deterministic) Sign(_ io.Reader, digest []byte, opts gocrypto.SignerOpts) ([]byte, error) {
	return d.Signer.Sign(nil, digest, opts)
}

// namesOf returns the names and addresses under which clients may dial a configured host. The local machine is always
// reachable as localhost, 127.0.0.1 and ::1.
func namesOf(host string) (names []string, ips []net.IP) {
	ip, err := netip.ParseAddr(host)
	if host != "localhost" && (err != nil || !ip.IsLoopback()) {
		if err != nil {
			return []string{host}, nil
		}
		return nil, []net.IP{ip.Unmap().AsSlice()}
	}
	ips = []net.IP{net.IPv4(127, 0, 0, 1).To4(), net.IPv6loopback}
	if err == nil && ip != netip.AddrFrom4([4]byte{127, 0, 0, 1}) && ip != netip.IPv6Loopback() {
		ips = append(ips, ip.AsSlice())
	}
	return []string{"localhost"}, ips
}

// PEM encodes a certificate for curl --cacert and similar tools.
func PEM(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: certificate, Bytes: der})
}

// KeyOf returns the key in the certificate that the other end presented. The TLS handshake has proven that the other
// end holds the private key.
func KeyOf(shown []*x509.Certificate) (crypto.PublicKey, error) {
	if len(shown) == 0 {
		return nil, fmt.Errorf("it presented no certificate")
	}
	key, ok := shown[0].PublicKey.(ed25519.PublicKey)
	if !ok {
		return nil, fmt.Errorf("its certificate has %s key instead of an Ed25519 key", crypto.KindOfKey(shown[0].PublicKey))
	}
	return key, nil
}
