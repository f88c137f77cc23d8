//go:build linux

package balancers

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	secret    = "0123456789abcdef0123456789abcdef"
	usersFile = "app:$2y$04$kW27Lzeqha/vTRm0zAfiROtZYqBCKf5pMNvVxxbMTNMB8UcfTGs4a\n"
)

// plainLine matches the lines of a configuration that its comments say to delete for TLS.
var plainLine = regexp.MustCompile(`(?m)^.*#plain\n`)

func withTLS(configuration string) string {
	return strings.ReplaceAll(plainLine.ReplaceAllString(configuration, ""), "#tls ", "")
}

// protect writes the proxies' certificate, as the manual does, and their file of users.
func (l *lab) protect() {
	openssl := exec.CommandContext(l.ctx, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
		"ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost",
		"-keyout", l.Path("server.key"), "-out", l.Path("server.crt"))
	l.must(openssl.Run())
	l.must(os.WriteFile(l.Path("users"), []byte(usersFile), 0o600))

	text, err := os.ReadFile(l.Path("server.crt"))
	l.must(err)
	l.tls = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost", MinVersion: tls.VersionTLS12}
	l.tls.RootCAs.AppendCertsFromPEM(text)
}

// usesTLS reports whether the callers of a port need TLS, because it is a proxy's, or leads straight to one.
func (l *lab) usesTLS(port int) bool {
	return l.tls != nil && port != jsonPort && (port != etcdPort || l.balancer != "caddy")
}

// asUser is like at, with the password in the form of a URL.
func (l *lab) asUser(port int) string {
	if l.tls == nil {
		return l.at(port)
	}
	return "app:" + secret + "@" + l.at(port)
}

// A password is sent with every gRPC call.
type password struct{}

func (password) RequireTransportSecurity() bool { return false }

func (password) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer app:" + secret}, nil
}

func TestNoReplyGoesToAnUnlistedHost(t *testing.T) {
	for _, how := range []protection{plain, protected} {
		behind(t, balancers, "log", how, func(l *lab) {
			const url = "http://127.0.0.1:9/reply" // The proxy refuses it, and so posts nothing.
			in := &pbftv1.SubmitRequest{Op: []byte("a"), ReplyUrl: url}
			err := l.post(jsonPort, "/v1/submit", in)
			if refusal, ok := errors.AsType[*cluster.HTTPError](err); !ok || refusal.Code != http.StatusForbidden {
				l.t.Errorf("a JSON call with a loopback URL got %v, want 403", err)
			}

			client := pbftv1.NewClientServiceClient(l.dial(grpcPort))
			l.must(l.Await(l.ctx, func() error { // Traefik checks the proxies separately for gRPC.
				_, err := client.Submit(l.ctx, &pbftv1.SubmitRequest{Op: []byte("a")})
				return err
			}))
			if _, err := client.Submit(l.ctx, in); status.Code(err) != codes.PermissionDenied {
				l.t.Errorf("a gRPC call with a loopback URL got %v, want PERMISSION_DENIED", err)
			}

			if how == protected {
				l.checkStrangersAreRefused()
			}
			for _, proxy := range l.proxies {
				if strings.Contains(proxy.Log(), "refused a connection") {
					l.t.Errorf("%s has refused the balancer: %s", proxy, proxy.Log())
				}
			}
		})
	}
}

func (l *lab) checkStrangersAreRefused() {
	if got := l.curlOutput("-w", "%{http_code}", "http://"+l.at(jsonPort)+"/v1/status"); !strings.HasSuffix(got, "401") {
		l.t.Errorf("a JSON call without a password got %s", got)
	}

	stranger := pbftv1.NewClientServiceClient(l.dialWith(grpcPort, insecure.NewCredentials()))
	if _, err := stranger.Submit(l.ctx, &pbftv1.SubmitRequest{}); status.Code(err) != codes.Unauthenticated {
		l.t.Errorf("a gRPC call without a password got %v", err)
	}
}

// Traefik is left out, because its checks need the same port for probes at both proxies, and so two hosts.
func TestEtcdsAPIWorksWithTLSAndPasswords(t *testing.T) {
	behind(t, []string{"nginx", "haproxy", "caddy"}, "etcd", protected, func(l *lab) {
		security := insecure.NewCredentials()
		scheme := "http://"
		if l.usesTLS(etcdPort) {
			security = credentials.NewTLS(l.tls)
			scheme = "https://"
		}
		conn := l.dialWith(etcdPort, security)
		kv := pb.NewKVClient(conn)

		login := &pb.AuthenticateRequest{Name: "app", Password: secret}
		granted, err := pb.NewAuthClient(conn).Authenticate(l.ctx, login, grpc.WaitForReady(true))
		l.must(err)
		if _, err := kv.Put(l.ctx, &pb.PutRequest{Key: []byte("k")}); err == nil {
			l.t.Error("a put without a token was accepted")
		}
		withToken := metadata.AppendToOutgoingContext(l.ctx, "token", granted.GetToken())
		_, err = kv.Put(withToken, &pb.PutRequest{Key: []byte("k")})
		l.must(err)

		got := l.curlOutput("--cacert", l.Path("server.crt"), "--connect-to", "::"+l.at(etcdPort),
			"-H", "Authorization: "+granted.GetToken(), "-d", `{"key":"aw=="}`, scheme+"localhost/v3/kv/range")
		if !strings.Contains(got, `"count":"1"`) {
			l.t.Errorf("a JSON call with the token got %q", got)
		}
	})
}
