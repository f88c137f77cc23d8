//go:build linux

package main

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

// keySuffix is appended to the name of a certificate file to get the name of its key file.
const keySuffix = ".key"

// writeCertificate writes a self-signed certificate to file, and a new Ed25519 key next to it. All of etcd's nodes and
// clients present this certificate and trust no other. The handshakes cost the same as if each had its own certificate.
func writeCertificate(file string) error {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: "compare"},
		IPAddresses: []net.IP{net.ParseIP(host)},
		NotBefore:   time.Now().Add(-time.Hour),
		NotAfter:    time.Now().AddDate(0, 1, 0),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return err
	}
	key, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return err
	}
	return errors.Join(writePEM(file, "CERTIFICATE", certificate), writePEM(file+keySuffix, "PRIVATE KEY", key))
}

func writePEM(file, kind string, der []byte) error {
	return os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
}

// mutualTLS returns etcd's settings for connections on which both ends present the certificate in file.
func mutualTLS(file string) transport.TLSInfo {
	return transport.TLSInfo{CertFile: file, KeyFile: file + keySuffix, TrustedCAFile: file, ClientCertAuth: true}
}
