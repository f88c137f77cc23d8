package gateway

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// startSecure starts the port of a replica that has a key, and a second certificate for others.example.
func startSecure(t *testing.T) (addr string, key ed25519.PrivateKey, own, other *x509.CertPool) {
	t.Helper()
	dir := t.TempDir()
	key, err := keys.MakeKey(filepath.Join(dir, "own.pem"))
	if err != nil {
		t.Fatal(err)
	}
	theirs, err := keys.MakeKey(filepath.Join(dir, "tls.key"))
	if err != nil {
		t.Fatal(err)
	}
	a, errA := keys.Certificate(key, "localhost")
	b, errB := keys.Certificate(theirs, "others.example")
	if errA != nil || errB != nil {
		t.Fatal(errA, errB)
	}
	if err := os.WriteFile(filepath.Join(dir, "tls.crt"), keys.PEM(b.Certificate[0]), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := config.Parse("sample", []byte(sample))
	if err != nil {
		t.Fatal(err)
	}
	f := newFake(c)
	s, err := New(Options{
		Config: c, Index: 2, Key: key, Certificate: filepath.Join(dir, "tls.crt"), CertificateKey: filepath.Join(dir,
			"tls.key"),
	}, f)
	if err != nil {
		t.Fatal(err)
	}
	f.server = s
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(ln) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := s.Stop(ctx); err != nil {
			t.Errorf("stop: %v", err)
		}
		if err := <-served; err != nil {
			t.Errorf("serve: %v", err)
		}
		close(f.tasks)
		<-f.ended
	})
	own, other = x509.NewCertPool(), x509.NewCertPool()
	own.AddCert(a.Leaf)
	other.AddCert(b.Leaf)
	return ln.Addr().String(), key, own, other
}

func TestAKeyedReplicaServesHTTPSAndGRPCOnOnePort(t *testing.T) {
	addr, key, _, other := startSecure(t)
	get := func(config *tls.Config) (string, error) {
		client := http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
		r, err := client.Get("https://" + addr + "/healthz")
		if err != nil {
			return "", err
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		return string(b), err
	}
	if body, err := get(&tls.Config{RootCAs: other, ServerName: "others.example"}); err != nil ||
		!strings.Contains(body, "alive") {
		t.Errorf("trusting the other certificate: got %q, %v; want a health response", body, err)
	}
	public := key.Public().(ed25519.PublicKey)
	if body, err := get(keys.Pinned(public)); err != nil || !strings.Contains(body, "alive") {
		t.Errorf("trusting the replica's key: got %q, %v; want a health response", body, err)
	}
	conn, err := grpc.NewClient("passthrough:///"+addr,
		grpc.WithTransportCredentials(credentials.NewTLS(keys.Pinned(public))))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if s, err := pbftv1.NewAdminServiceClient(conn).GetStatus(t.Context(), &pbftv1.GetStatusRequest{}); err != nil {
		t.Errorf("GetStatus over gRPC failed: %v, %v", s, err)
	}
}

func TestThePublicPortUsesAHybridKeyExchange(t *testing.T) {
	addr, key, _, _ := startSecure(t)
	conn, err := tls.Dial("tcp", addr, keys.Pinned(keys.Public(key)))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()

	if used := conn.ConnectionState().CurveID; used != tls.X25519MLKEM768 {
		t.Errorf("got the key exchange %v, but docs/security.md promises X25519MLKEM768", used)
	}
}

func TestACertificateNeedsAKeyedReplica(t *testing.T) {
	c, err := config.Parse("sample", []byte(sample))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := New(Options{Config: c, Certificate: "tls.crt", CertificateKey: "tls.key"}, nil); err == nil ||
		!strings.Contains(err.Error(), "does not use TLS, because the configuration has no keys") {
		t.Errorf("got %v, want an error that the port does not use TLS", err)
	}
}
