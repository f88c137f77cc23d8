package keys

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"testing"
)

func certificatesOf(t *testing.T, seed byte, host string) *Certificates {
	t.Helper()
	c, err := NewCertificates(newKey(t, seed), host)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// edited returns a replica's certificate after a change to its template.
func edited(t *testing.T, host string, edit func(*x509.Certificate)) *x509.Certificate {
	t.Helper()
	key := newKey(t, 1)
	template := authority(Public(key), host)
	edit(template)
	c, err := issue(template, template, key, key)
	if err != nil {
		t.Fatal(err)
	}
	return c.Leaf
}

// asReleased changes a template to the one that release 0.2 used.
func asReleased(c *x509.Certificate) { c.ExcludedDNSDomains, c.SubjectKeyId = nil, nil }

var (
	withEd25519    = []tls.SignatureScheme{tls.ECDSAWithP256AndSHA256, tls.Ed25519}
	withoutEd25519 = []tls.SignatureScheme{tls.ECDSAWithP256AndSHA256, tls.PSSWithSHA256}
)

func TestEveryClientGetsACertificateThatTheStoredOnesVerify(t *testing.T) {
	for _, host := range []string{"a.example", "10.0.0.1", "fd00::1", "localhost"} {
		c := certificatesOf(t, 1, host)
		if !bytes.Equal(c.Stored().PEM(), certificatesOf(t, 1, host).Stored().PEM()) {
			t.Errorf("%s: the stored certificates differ at the next start", host)
		}
		verify := func(shown *tls.Certificate, stored ...*x509.Certificate) error {
			roots := x509.NewCertPool()
			roots.AppendCertsFromPEM(Stored(stored).PEM())
			_, err := shown.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host})
			return err
		}
		for _, schemes := range [][]tls.SignatureScheme{withEd25519, withoutEd25519} {
			hello := &tls.ClientHelloInfo{SignatureSchemes: schemes, SupportedVersions: []uint16{tls.VersionTLS13}}
			shown := c.For(hello)
			if err := errors.Join(hello.SupportsCertificate(shown), verify(shown, c.Stored()...)); err != nil {
				t.Errorf("%s, %v: %v", host, schemes, err)
			}
		}
		shown := c.For(&tls.ClientHelloInfo{SignatureSchemes: withEd25519})
		if err := verify(shown, edited(t, host, asReleased)); err != nil {
			t.Errorf("%s with the cluster.crt of an earlier release: %v", host, err)
		}
		if shown.Leaf.IsCA || !c.Key().Equal(shown.Leaf.PublicKey) {
			t.Errorf("%s: rustls refuses a CA certificate, and clients that pin the key refuse another key", host)
		}
	}
}

func TestAnAddedCertificateReplacesTheReplicasOwnOnlyWhereItIsValid(t *testing.T) {
	own := certificatesOf(t, 1, "a.example")
	web, overlapping := &certificatesOf(t, 2, "www.example").server, &certificatesOf(t, 2, "a.example").server
	both := []string{"h2", "http/1.1"}
	for _, test := range []struct {
		who     string
		name    string
		schemes []tls.SignatureScheme
		protos  []string
		other   *tls.Certificate
		want    *tls.Certificate
	}{
		{"curl", "a.example", withEd25519, both, web, &own.server},
		{"curl", "a.example", withEd25519, both, overlapping, overlapping},
		{"curl", "www.example", withEd25519, both, web, web},
		{"curl", "", withEd25519, both, web, web},
		{"grpcio", "a.example", withoutEd25519, []string{"h2"}, overlapping, overlapping},
		{"grpcio", "a.example", withoutEd25519, []string{"h2"}, web, &own.ecdsa},
		{"a browser", "a.example", withoutEd25519, both, overlapping, overlapping},
		{"a browser", "a.example", withoutEd25519, both, web, &own.ecdsa},
		{"a browser", "www.example", withoutEd25519, both, web, web},
		{"the Go client", ServerName, withEd25519, []string{"h2"}, web, &own.own},
	} {
		hello := &tls.ClientHelloInfo{ServerName: test.name, SignatureSchemes: test.schemes}
		hello.SupportedProtos = test.protos
		got := own.Or(test.other, hello)
		if got != test.want {
			t.Errorf("%s dials %q, and the added certificate is for %v: got %v, want %v",
				test.who, test.name, test.other.Leaf.DNSNames,
				got.Leaf.Subject, test.want.Leaf.Subject)
		}
	}
	byAddress := certificatesOf(t, 1, "10.0.0.1")
	if got := byAddress.Or(web, &tls.ClientHelloInfo{SignatureSchemes: withEd25519}); got != &byAddress.server {
		t.Errorf("a client that dials the replica's IP address gets %v, want the replica's own certificate", got.Leaf.Subject)
	}
	for host, want := range map[string]bool{"10.0.0.1": true, "10.0.0.2": false} { //maporder: each by itself
		other := &certificatesOf(t, 2, host).server
		if got := byAddress.Or(other, &tls.ClientHelloInfo{SignatureSchemes: withEd25519}); (got == other) != want {
			t.Errorf("with an added certificate for %s, a client that dials 10.0.0.1 gets the wrong one, %v",
				host, got.Leaf.Subject)
		}
	}
}

func TestOnlyTheExpectedCertificatesAreStored(t *testing.T) {
	const host = "a.example"
	c := certificatesOf(t, 1, host)
	good := c.Stored()
	if err := good.Check(c.Key(), host); err != nil {
		t.Fatal(err)
	}
	if err := (Stored{edited(t, host, asReleased)}).Check(c.Key(), host); !errors.Is(err, ErrSubdomains) {
		t.Errorf("the certificate of an earlier release: got %v, want ErrSubdomains", err)
	}
	stranger, err := deriveECDSA(newKey(t, 2))
	if err != nil {
		t.Fatal(err)
	}
	template := ecdsaAuthority(c.Key(), host, good[1].SubjectKeyId)
	swapped, err := issue(template, template, stranger, stranger)
	if err != nil {
		t.Fatal(err)
	}
	unsigned := *good[0]
	unsigned.Signature = make([]byte, len(unsigned.Signature))
	for name, s := range map[string]Stored{
		"none":                {},
		"a third one":         append(slices.Clone(good), good[1]),
		"another key":         certificatesOf(t, 2, host).Stored(),
		"another host":        certificatesOf(t, 1, "b.example").Stored(),
		"ECDSA, another host": {good[0], certificatesOf(t, 1, "b.example").Stored()[1]},
		"ECDSA, another key":  {good[0], swapped.Leaf},
		"Ed25519 twice":       {good[0], good[0]},
		"no valid signature":  {&unsigned},
		"no name constraints": {edited(t, host, func(c *x509.Certificate) { c.PermittedDNSDomains = nil })},
		"any IP address":      {edited(t, host, func(c *x509.Certificate) { c.ExcludedIPRanges = nil })},
		"a further name": {edited(t, host,
			func(c *x509.Certificate) { c.DNSNames = append(c.DNSNames, "b.example") })},
		"a further IP address": {edited(t, host,
			func(c *x509.Certificate) { c.IPAddresses = []net.IP{{10, 0, 0, 2}} })},
		"another subject": {edited(t, host, func(c *x509.Certificate) { c.Subject.CommonName = "b.example" })},
	} {
		if err := s.Check(c.Key(), host); err == nil || errors.Is(err, ErrSubdomains) {
			t.Errorf("%s: got %v, want a refusal", name, err)
		}
	}
}
