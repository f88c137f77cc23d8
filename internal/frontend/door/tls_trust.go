package door

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"time"
)

// authorities holds the issuers of the callers' certificates.
type authorities struct {
	all  []*x509.Certificate
	pool *x509.CertPool
}

// parseAuthorities skips whatever is no certificate, as x509.CertPool does.
func (c *Certificates) parseAuthorities(texts [][]byte) (*authorities, error) {
	a := &authorities{pool: x509.NewCertPool()}
	for _, block := range pemBlocks(texts[0]) {
		if certificate, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" {
			a.all = append(a.all, certificate)
			a.pool.AddCert(certificate)
		}
	}

	if a.all == nil {
		return nil, fmt.Errorf("%s contains no certificate in PEM format", c.CAFile)
	}
	return a, nil
}

// signersOf returns the names of the authorities that have signed a list.
func (a *authorities) signersOf(list *x509.RevocationList) (names [][]byte) {
	for _, one := range a.all {
		isNamed := one.Subject.String() == list.Issuer.String()
		if isNamed && one.CheckSignature(list.SignatureAlgorithm, list.RawTBSRevocationList, list.Signature) == nil {
			names = append(names, one.RawSubject)
		}
	}
	return names
}

// revocations is one revocation list.
type revocations struct {
	list    *x509.RevocationList
	serials map[string]bool
	owners  [][]byte // owners is set by newTrust, and is empty unless a trusted authority has signed the list.
}

// parseLists parses a file that holds one list in DER, or any number in PEM.
func (c *Certificates) parseLists(texts [][]byte) (all []revocations, _ error) {
	blocks := pemBlocks(texts[0])
	if blocks == nil {
		blocks = []*pem.Block{{Bytes: texts[0]}}
	}

	for _, block := range blocks {
		list, err := x509.ParseRevocationList(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s must hold a revocation list of version 2: %w", c.CRLFile, err)
		}

		r := revocations{list: list, serials: make(map[string]bool)}
		for _, entry := range list.RevokedCertificateEntries {
			r.serials[entry.SerialNumber.String()] = true
		}
		all = append(all, r)
	}
	return all, nil
}

// includes reports whether the list revokes a certificate. As in etcd, a list of unknown origin applies to all of them:
// it may come from an intermediate authority, or from a key that signs only lists.
func (r revocations) includes(c *x509.Certificate) bool {
	isIssuer := func(name []byte) bool { return bytes.Equal(name, c.RawIssuer) }
	return r.serials[c.SerialNumber.String()] && (r.owners == nil || slices.ContainsFunc(r.owners, isIssuer))
}

// A trust says which certificates the callers may use. It never changes.
type trust struct {
	c           *Certificates
	authorities *authorities
	lists       []revocations
}

func newTrust(c *Certificates, a *authorities, lists []revocations) *trust {
	t := &trust{c: c, authorities: a, lists: slices.Clone(lists)}
	for i, r := range lists {
		t.lists[i].owners = a.signersOf(r.list)
	}
	return t
}

// verify repeats the handshake's check that an authority vouches for a chain, and returns until when it does.
func (t *trust) verify(chain []*x509.Certificate) (until time.Time, _ error) {
	o := x509.VerifyOptions{
		Roots: t.authorities.pool, Intermediates: x509.NewCertPool(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	for _, intermediate := range chain[1:] {
		o.Intermediates.AddCert(intermediate)
	}

	paths, err := chain[0].Verify(o)
	return firstExpiry(paths), err
}

// firstExpiry returns the time at which the first certificate on any of the paths to an authority expires.
func firstExpiry(paths [][]*x509.Certificate) (first time.Time) {
	for i, c := range slices.Concat(paths...) {
		if i == 0 || c.NotAfter.Before(first) {
			first = c.NotAfter
		}
	}
	return first
}

// checkRestrictions applies the lists and the host names to a chain for which an authority vouches.
func (t *trust) checkRestrictions(chain []*x509.Certificate) error {
	for _, certificate := range chain {
		if slices.ContainsFunc(t.lists, func(r revocations) bool { return r.includes(certificate) }) {
			return fmt.Errorf("%s has revoked the serial number %x", t.c.CRLFile, certificate.SerialNumber)
		}
	}

	validFor := func(host string) bool { return chain[0].VerifyHostname(host) == nil }
	if len(t.c.Hostnames) > 0 && !slices.ContainsFunc(t.c.Hostnames, validFor) {
		return fmt.Errorf("it is valid for none of the hosts %q", t.c.Hostnames)
	}
	return nil
}
