package oneport

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"math/big"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
)

// startTLS serves both protocols over TLS.
func startTLS(t *testing.T) (*Mux, *tls.Config) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	form := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour),
		DNSNames: []string{"a.example"}}
	der, err := x509.CreateCertificate(rand.Reader, form, form, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		NextProtos: []string{"http/1.1", "h2"}}
	m := start(t, Options{Secure: func(c net.Conn) (net.Conn, error) {
		s := tls.Server(c, config)
		return s, s.Handshake()
	}})
	roots := x509.NewCertPool()
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	roots.AddCert(leaf)
	return m, &tls.Config{RootCAs: roots, ServerName: "a.example"}
}

func TestBothProtocolsOverTLSOnOnePort(t *testing.T) {
	m, config := startTLS(t)
	if got := get(t, tls.Client(dial(t, m), config)); got != "GET by HTTP/1.1" {
		t.Errorf("HTTP over TLS returned %q, want the greeting", got)
	}
	conn, err := grpc.NewClient("passthrough:///"+m.GRPC.Addr().String(),
		grpc.WithTransportCredentials(credentials.NewTLS(config)))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{}); err != nil {
		t.Errorf("gRPC over TLS failed: %v", err)
	}
}

func TestPlaintextIsToldToUseTLS(t *testing.T) {
	m, _ := startTLS(t)
	c := dial(t, m)
	if _, err := io.WriteString(c,
		"POST /request HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n\r\n"+strings.Repeat("x", 100000)); err != nil {
		t.Fatal(err)
	}
	answer, err := io.ReadAll(c)
	if err != nil || !strings.HasPrefix(string(answer), "HTTP/1.1 400 ") ||
		!strings.HasSuffix(string(answer), "this port speaks TLS: use https\n") {
		t.Errorf("plaintext HTTP returned %q, %v; want status 400 and advice to use https", answer, err)
	}
	conn, err := grpc.NewClient("passthrough:///"+m.GRPC.Addr().String(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{}); err == nil ||
		!strings.Contains(err.Error(), "this port speaks TLS") {
		t.Errorf("plaintext gRPC returned %v, want an error that says the port speaks TLS", err)
	}
}

func TestAHandshakeMustComeInTime(t *testing.T) {
	m := listen(t, Options{Timeout: 50 * time.Millisecond, Secure: func(c net.Conn) (net.Conn, error) {
		s := tls.Server(c, &tls.Config{})
		return s, s.Handshake()
	}})
	serve(t, m)
	for _, part := range []string{"", "\x16", "\x16\x03\x01\x02\x00\x01"} { // The longest is half a ClientHello.
		c := dial(t, m)
		if _, err := io.WriteString(c, part); err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, c); isTimeout(err) {
			t.Errorf("%q: the connection stays open", part)
		}
	}
}
