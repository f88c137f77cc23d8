package door

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// revocations is one revocation list.
type revocations struct {
	list    *x509.RevocationList
	issuer  string // issuer is compared as text, because one name has several encodings.
	serials map[string]bool
	foreign bool // foreign is set by newTrust if no authority in the file has signed the list.
}

func newRevocations(list *x509.RevocationList) revocations {
	r := revocations{list: list, issuer: list.Issuer.String(), serials: make(map[string]bool)}
	for _, entry := range list.RevokedCertificateEntries {
		r.serials[entry.SerialNumber.String()] = true
	}
	return r
}

func (r revocations) isSignedBy(a *x509.Certificate) bool {
	return a.Subject.String() == r.issuer &&
		a.CheckSignature(r.list.SignatureAlgorithm, r.list.RawTBSRevocationList, r.list.Signature) == nil
}

// names reports whether the list revokes a certificate. A serial number is unique only for its issuer.
func (r revocations) names(c *x509.Certificate) bool {
	return r.serials[c.SerialNumber.String()] && c.Issuer.String() == r.issuer
}

// mayMean reports whether a foreign list has the number of a caller's own certificate. It then applies whatever its
// issuer, as in etcd, because it may come from a key that signs lists for another authority.
func (r revocations) mayMean(own *x509.Certificate) bool {
	return r.foreign && r.serials[own.SerialNumber.String()]
}

// checkDue returns an error if one of the lists should have been replaced by now.
func checkDue(lists []revocations) error {
	for _, r := range lists {
		if due := r.list.NextUpdate; !due.IsZero() && time.Now().After(due) {
			return fmt.Errorf("the next list from %.100q was due at %s", r.issuer, due.Format(time.RFC3339))
		}
	}
	return nil
}

// A trust says which certificates the callers may use. It never changes.
type trust struct {
	c     *Certificates
	lists []revocations

	// anchors and pool hold the authorities that have not been revoked.
	anchors []*x509.Certificate
	pool    *x509.CertPool
}

func newTrust(c *Certificates, authorities []*x509.Certificate, lists []revocations) *trust {
	t := &trust{c: c, lists: slices.Clone(lists), pool: x509.NewCertPool()}
	for i, r := range lists {
		t.lists[i].foreign = !slices.ContainsFunc(authorities, r.isSignedBy)
	}

	t.anchors = t.unrevoked(authorities)
	for _, a := range t.anchors {
		t.pool.AddCert(a)
	}
	return t
}

// unrevoked leaves out the authorities that a list names, and those below them that have no other issuer. A path may
// end at any authority in the pool, so a caller could otherwise hide a revoked one by not sending its certificate.
func (t *trust) unrevoked(all []*x509.Certificate) []*x509.Certificate {
	left := slices.DeleteFunc(slices.Clone(all), t.isNamed)
	isOrphan := func(a *x509.Certificate) bool { return !hasIssuer(a, left) && hasIssuer(a, all) }

	for before := len(all); len(left) < before; {
		before = len(left)
		left = slices.DeleteFunc(slices.Clone(left), isOrphan)
	}
	return left
}

// hasIssuer reports whether one of the authorities has signed a certificate. A root is its own issuer.
func hasIssuer(c *x509.Certificate, authorities []*x509.Certificate) bool {
	return slices.ContainsFunc(authorities, func(a *x509.Certificate) bool {
		return bytes.Equal(a.RawSubject, c.RawIssuer) &&
			a.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
	})
}

func (t *trust) isNamed(c *x509.Certificate) bool {
	return slices.ContainsFunc(t.lists, func(r revocations) bool { return r.names(c) })
}

// verify repeats the handshake's check that an authority vouches for a chain, and returns until when it does.
func (t *trust) verify(chain []*x509.Certificate) (until time.Time, _ error) {
	o := x509.VerifyOptions{
		Roots: t.pool, Intermediates: x509.NewCertPool(),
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

// checkHandshake completes the checks of crypto/tls.
func (t *trust) checkHandshake(s tls.ConnectionState) error {
	// That package resumes a session if its authority is in the pool or was issued by one that is, as a revoked one was.
	if s.DidResume {
		if _, err := t.verify(s.PeerCertificates); err != nil {
			return err
		}
	}
	return t.checkRestrictions(s.PeerCertificates)
}

// checkRestrictions applies the lists and the host names to a chain for which an authority vouches.
func (t *trust) checkRestrictions(chain []*x509.Certificate) error {
	isMeant := slices.ContainsFunc(t.lists, func(r revocations) bool { return r.mayMean(chain[0]) })
	for i, certificate := range chain {
		if t.isNamed(certificate) || (i == 0 && isMeant) {
			return fmt.Errorf("%s has revoked the serial number %x", t.c.CRLFile, certificate.SerialNumber)
		}
	}

	validFor := func(host string) bool { return chain[0].VerifyHostname(host) == nil }
	if len(t.c.Hostnames) > 0 && !slices.ContainsFunc(t.c.Hostnames, validFor) {
		return fmt.Errorf("it is valid for none of the hosts %q", t.c.Hostnames)
	}
	return nil
}
