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
	"runtime"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestOnlyClientCertificatesOpenTheProxyToOtherMachines(t *testing.T) {
	for text, want := range map[string]Address{
		"127.0.0.1:2379": {"tcp", "127.0.0.1:2379", false}, "[::1]:0": {"tcp", "[::1]:0", false},
		"http://localhost:2379/": {"tcp", "localhost:2379", false},
		"unix:etcd.sock":         {"unix", "etcd.sock", false}, "unix:///run/etcd.sock": {"unix", "/run/etcd.sock", false},
		":2379": {}, "0.0.0.0:2379": {}, "[::]:2379": {}, "192.0.2.1:2379": {}, "localhost.example:2379": {},
		"https://127.0.0.1:2379": {}, "127.0.0.1": {}, "127.0.0.1:65536": {}, "unix:": {}, "unix:@abstract": {}, "": {},
	} {
		if got, err := ParseAddress(text, false); got != want || (err == nil) != (want != Address{}) {
			t.Errorf("%q: got %v and %v, want %v", text, got, err, want)
		}
	}
	must(ParseAddress("https://0.0.0.0:2379", true))(t)
}

func TestOnlyAnAbandonedSocketIsReplaced(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("sockets are not ordinary files here")
	}
	t.Chdir(t.TempDir()) // The path of a socket must be short.
	socket, file := Address{"unix", "socket", false}, Address{"unix", "file", false}
	must(0, os.WriteFile(file.Addr, nil, 0o600))(t)
	first := must(socket.Listen(net.Listen))(t)
	for _, a := range []Address{socket, file} {
		if _, err := a.Listen(net.Listen); err == nil {
			t.Errorf("the %s was replaced", a.Addr)
		}
	}
	first.(*net.UnixListener).SetUnlinkOnClose(false)
	first.Close()
	must(socket.Listen(net.Listen))(t).Close()
}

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
		l.tls = must((&Certificates{CertFile: server, KeyFile: server, CAFile: friend}).Load(slog.Default()))(t)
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
