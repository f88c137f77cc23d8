//go:build !quick

package etcdproxy

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

const certificateLife = time.Minute

// selfSigned writes a certificate for 127.0.0.1, and its key, to one file.
func selfSigned(t *testing.T) (file string) {
	public, key, _ := ed25519.GenerateKey(nil)
	c := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(certificateLife), IPAddresses: []net.IP{{127, 0, 0, 1}},
	}
	signed, secret := must(x509.CreateCertificate(nil, c, c, public, key))(t), must(x509.MarshalPKCS8PrivateKey(key))(t)
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed})
	text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})...)
	file = filepath.Join(t.TempDir(), "certificate.pem")
	must(0, os.WriteFile(file, text, 0o600))(t)
	return file
}

func TestCallersNeedACertificateFromTheAuthority(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		server, friend, stranger := selfSigned(t), selfSigned(t), selfSigned(t)
		l.tls = must((&door.Certificates{CertFile: server, KeyFile: server, CAFile: friend}).Load(slog.Default()))(t)
		p := l.start()
		if _, err := p.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}); err == nil {
			t.Error("a put in plaintext was accepted")
		}
		for _, file := range []string{friend, stranger, ""} {
			c := &tls.Config{RootCAs: x509.NewCertPool()}
			c.RootCAs.AppendCertsFromPEM(must(os.ReadFile(server))(t))
			if file != "" {
				c.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(file, file))(t)}
			}
			conn := must(grpc.NewClient("passthrough:///"+p.addr, grpc.WithContextDialer(testport.Dial),
				grpc.WithTransportCredentials(credentials.NewTLS(c))))(t)
			_, rpcErr := pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
			conn.Close()
			web := testport.Transport()
			web.TLSClientConfig, web.ForceAttemptHTTP2 = c, true
			r, webErr := (&http.Client{Transport: web}).Get("https://" + p.addr + "/health")
			if webErr == nil {
				r.Body.Close()
			}
			if want := file == friend; (rpcErr == nil) != want || (webErr == nil && r.StatusCode == 200) != want {
				t.Errorf("with the certificate %q, gRPC gave %v and JSON gave %v; want success only for the trusted one",
					file, rpcErr, webErr)
			}
		}
	})
}
