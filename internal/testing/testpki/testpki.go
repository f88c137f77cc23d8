// Package testpki issues and revokes the certificates with which tests call a proxy.
package testpki

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// longLife outlasts any test.
const longLife = 24 * time.Hour

// An Authority issues certificates for 127.0.0.1.
type Authority struct {
	t   *testing.T
	own *x509.Certificate
	key ed25519.PrivateKey
}

// NewAuthority returns a root with a new key.
func NewAuthority(t *testing.T, name string) *Authority {
	a := &Authority{t: t, own: authorityTemplate(name, 1)}
	_, a.key, _ = ed25519.GenerateKey(nil)
	a.own = a.sign(a.own, a.key)
	return a
}

func authorityTemplate(name string, serial int64) *x509.Certificate {
	return &x509.Certificate{
		SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(longLife),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
}

// Intermediate returns an authority below a, with a new key.
func (a *Authority) Intermediate(name string, serial int64) *Authority {
	return a.Certify(NewAuthority(a.t, name), serial)
}

// Certify returns an authority with the name and the key of another, but with a certificate from a.
func (a *Authority) Certify(other *Authority, serial int64) *Authority {
	own := a.sign(authorityTemplate(other.own.Subject.CommonName, serial), other.key)
	return &Authority{t: a.t, own: own, key: other.key}
}

// PEM returns the authority's certificate.
func (a *Authority) PEM() []byte { return encode("CERTIFICATE", a.own.Raw) }

func (a *Authority) must(err error) {
	if err != nil {
		a.t.Fatal(err)
	}
}

func (a *Authority) sign(template *x509.Certificate, key ed25519.PrivateKey) *x509.Certificate {
	der, err := x509.CreateCertificate(nil, template, a.own, key.Public(), a.key)
	a.must(err)
	signed, err := x509.ParseCertificate(der)
	a.must(err)
	return signed
}

// Issue returns a certificate with a new key. Its holder sends the certificates of the given authorities with it.
func (a *Authority) Issue(serial int64, life time.Duration, sent ...*Authority) tls.Certificate {
	_, key, _ := ed25519.GenerateKey(nil)
	leaf := a.sign(&x509.Certificate{
		SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: "holder"}, NotAfter: time.Now().Add(life),
		IPAddresses: []net.IP{{127, 0, 0, 1}},
	}, key)

	chain := [][]byte{leaf.Raw}
	for _, above := range sent {
		chain = append(chain, above.own.Raw)
	}
	return tls.Certificate{Certificate: chain, PrivateKey: key, Leaf: leaf}
}

// List returns a revocation list in PEM.
func (a *Authority) List(serials ...int64) []byte {
	return a.ListUntil(time.Now().Add(longLife), serials...)
}

// ListUntil is like List, but says when the next list is due.
func (a *Authority) ListUntil(due time.Time, serials ...int64) []byte {
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: due}
	for _, serial := range serials {
		entry := x509.RevocationListEntry{SerialNumber: big.NewInt(serial), RevocationTime: time.Now()}
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, entry)
	}

	der, err := x509.CreateRevocationList(nil, list, a.own, a.key)
	a.must(err)
	return encode("X509 CRL", der)
}

// FirstVersionList is like List, for a list of version 1.
func (a *Authority) FirstVersionList(serial int64) []byte {
	ed25519ID := pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 3, 101, 112}}
	content := pkix.TBSCertificateList{ //nolint:staticcheck // Only the deprecated types can leave the version out.
		Signature: ed25519ID, Issuer: a.own.Subject.ToRDNSequence(), ThisUpdate: time.Now().UTC(),
		RevokedCertificates: []pkix.RevokedCertificate{{SerialNumber: big.NewInt(serial), RevocationTime: time.Now().UTC()}},
	}
	signed, err := asn1.Marshal(content)
	a.must(err)

	signature := asn1.BitString{Bytes: ed25519.Sign(a.key, signed), BitLength: 8 * ed25519.SignatureSize}
	der, err := asn1.Marshal([]any{asn1.RawValue{FullBytes: signed}, ed25519ID, signature})
	a.must(err)
	return encode("X509 CRL", der)
}

func encode(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// Files names the TLS files of a proxy.
type Files struct {
	Cert, Key, CA, CRL string
	// Root has issued the proxy's certificate, and is at first the only authority that the proxy trusts.
	Root *Authority
}

// NewFiles writes files in which nothing is revoked.
func NewFiles(t *testing.T) *Files {
	dir := t.TempDir()
	f := &Files{
		Cert: filepath.Join(dir, "server.crt"), Key: filepath.Join(dir, "server.key"),
		CA: filepath.Join(dir, "ca.crt"), CRL: filepath.Join(dir, "crl.pem"), Root: NewAuthority(t, "root"),
	}
	f.Renew(f.Root.Issue(1, longLife))
	f.Trust(f.Root)
	f.Revoke(f.Root.List())
	return f
}

func (f *Files) write(file string, texts ...[]byte) {
	f.Root.must(os.WriteFile(file, slices.Concat(texts...), 0o600))
}

// Renew replaces the proxy's certificate and key.
func (f *Files) Renew(c tls.Certificate) {
	key, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	f.Root.must(err)
	f.write(f.Cert, encode("CERTIFICATE", c.Leaf.Raw))
	f.write(f.Key, encode("PRIVATE KEY", key))
}

// Trust replaces the authorities.
func (f *Files) Trust(all ...*Authority) {
	var texts [][]byte
	for _, a := range all {
		texts = append(texts, a.PEM())
	}
	f.write(f.CA, texts...)
}

// Revoke replaces the revocation lists.
func (f *Files) Revoke(lists ...[]byte) { f.write(f.CRL, lists...) }

// Caller returns the configuration of a caller that presents a certificate, whichever authorities the proxy names.
func (f *Files) Caller(c tls.Certificate) *tls.Config {
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1", MinVersion: tls.VersionTLS12}
	config.RootCAs.AddCert(f.Root.own)
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c, nil }
	return config
}

// Lapses holds the ways in which a caller loses its access. Each function prepares the files, and returns the caller's
// certificate, and a function that makes it lapse. The other certificates of Files.Root stay valid.
var Lapses = map[string]func(*testing.T, *Files) (_ tls.Certificate, lapse func()){
	"revoked": func(_ *testing.T, f *Files) (tls.Certificate, func()) {
		return f.Root.Issue(66, longLife), func() { f.Revoke(f.Root.List(66)) }
	},
	"expired": func(_ *testing.T, f *Files) (tls.Certificate, func()) {
		c := f.Root.Issue(66, 8*time.Second)
		return c, func() { time.Sleep(time.Until(c.Leaf.NotAfter)) }
	},
	"authority removed": func(t *testing.T, f *Files) (tls.Certificate, func()) {
		other := NewAuthority(t, "other")
		f.Trust(f.Root, other)
		return other.Issue(66, longLife), func() { f.Trust(f.Root) }
	},
	"authority revoked": func(_ *testing.T, f *Files) (tls.Certificate, func()) {
		issuing := f.Root.Intermediate("issuing", 65)
		f.Trust(issuing, f.Root)
		return issuing.Issue(66, longLife), func() { f.Revoke(f.Root.List(65)) }
	},
}
