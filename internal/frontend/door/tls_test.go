package door

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// selfSigned writes a certificate for 127.0.0.1, and its key, to one file.
func selfSigned(t *testing.T) (file string) {
	public, key, _ := ed25519.GenerateKey(nil)
	c := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Minute), IPAddresses: []net.IP{{127, 0, 0, 1}},
	}
	signed, secret := must(x509.CreateCertificate(nil, c, c, public, key))(t), must(x509.MarshalPKCS8PrivateKey(key))(t)
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed})
	text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})...)
	file = filepath.Join(t.TempDir(), "certificate.pem")
	must(0, os.WriteFile(file, text, 0o600))(t)
	return file
}

func TestRenewedCertificatesApplyOnceTheyAreValid(t *testing.T) {
	file, renewed := selfSigned(t), selfSigned(t)
	c := must((&Certificates{CertFile: file, KeyFile: file, CAFile: file}).Load(slog.Default()))(t)
	want := must((&Certificates{CertFile: renewed, KeyFile: renewed, CAFile: renewed}).read())(t)
	for _, text := range [][]byte{must(os.ReadFile(renewed))(t), []byte("half written")} {
		must(0, os.WriteFile(file, text, 0o600))(t)
		got := must(c.GetConfigForClient(nil))(t)
		if !got.Certificates[0].Leaf.Equal(want.Certificates[0].Leaf) || !got.ClientCAs.Equal(want.ClientCAs) {
			t.Errorf("with %.20q in the file, the renewed certificates are not in use", text)
		}
	}
}

func TestAProxyUsesAHybridKeyExchange(t *testing.T) {
	file := selfSigned(t)
	config := must((&Certificates{CertFile: file, KeyFile: file}).Load(slog.Default()))(t)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(file))(t))

	near, far := net.Pipe()
	defer near.Close()
	go func() { _, _ = tls.Server(far, config).Read(make([]byte, 1)) }() // The client reports any failure.

	client := tls.Client(near, &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"})
	if err := client.Handshake(); err != nil || client.ConnectionState().CurveID != tls.X25519MLKEM768 {
		t.Errorf("got the key exchange %v (%v), but docs/security.md promises X25519MLKEM768",
			client.ConnectionState().CurveID, err)
	}
}
