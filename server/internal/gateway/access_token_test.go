package gateway

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func keyFromSeed(b byte) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{b}, ed25519.SeedSize))
}

var replicaKey, alicesKey, strangersKey = keyFromSeed(1), keyFromSeed(2), keyFromSeed(3)

// A keyedPort is the port of a replica with replicaKey, in a cluster whose clients have keys.
type keyedPort struct {
	server *Server
	addr   string
	http   *http.Client
	grpc   *grpc.ClientConn
}

// startKeyed starts a keyedPort at which alice has the given key. Its clients present no certificate.
func startKeyed(t *testing.T, c *config.Config, alice ed25519.PrivateKey) *keyedPort {
	t.Helper()
	f := newFake(c)
	s, err := New(Options{Config: c, Index: 2, Key: replicaKey, Auth: grantedAuth(c, alice)}, f)
	if err != nil {
		t.Fatal(err)
	}
	f.server = s
	ln := testport.Listen(t)
	served := make(chan error, 1)
	go func() { served <- s.Serve(ln) }()
	p, pinned := &keyedPort{server: s, addr: ln.Addr().String()}, keys.Pinned(keys.Public(replicaKey))
	transport := testport.Transport()
	transport.TLSClientConfig, transport.DisableKeepAlives = pinned, false
	p.http = &http.Client{Transport: transport}
	p.grpc, err = grpc.NewClient("passthrough:///"+p.addr,
		grpc.WithTransportCredentials(credentials.NewTLS(pinned)), grpc.WithContextDialer(testport.Dial))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.http.CloseIdleConnections()
		p.grpc.Close()
		if err := s.Stop(context.Background()); err != nil {
			t.Errorf("stop: %v", err)
		}
		<-served //nolint:errcheck // Stop has reported what matters.
		close(f.tasks)
		<-f.ended
	})
	return p
}

// withKeyedPort runs a test against a keyedPort, on a fake clock.
func withKeyedPort(t *testing.T, test func(*testing.T, *keyedPort)) {
	t.Helper()
	testport.Simulate(t, func(t *testing.T) {
		c, err := config.Parse("sample", []byte(sample))
		if err != nil {
			t.Fatal(err)
		}
		test(t, startKeyed(t, c, alicesKey))
	})
}

func (p *keyedPort) bearer(key, replica ed25519.PrivateKey) string {
	return "Bearer " + keys.MakeToken(key, p.server.cluster, keys.Public(replica), time.Now().Add(time.Minute))
}

func (p *keyedPort) get(t *testing.T, path, authorization string) answered {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+p.addr+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	if authorization != "" {
		r.Header.Set("Authorization", authorization)
	}
	response, err := p.http.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answered{response.StatusCode, response.Header, string(body)}
}

func authorized(t *testing.T, authorization string) context.Context {
	if authorization == "" {
		return t.Context()
	}
	return metadata.AppendToOutgoingContext(t.Context(), "authorization", authorization)
}

func (p *keyedPort) status(t *testing.T, authorization string) error {
	_, err := pbftv1.NewAdminServiceClient(p.grpc).GetStatus(authorized(t, authorization), &pbftv1.GetStatusRequest{})
	return err
}

func TestATokenProvesAKeyForOneCall(t *testing.T) {
	withKeyedPort(t, func(t *testing.T, p *keyedPort) {
		good := p.bearer(alicesKey, replicaKey)
		check := func(name, authorization, refusal string) {
			a, err := p.get(t, "/v1/status", authorization), p.status(t, authorization)
			if refusal == "" && (a.status != http.StatusOK || err != nil) {
				t.Errorf("%s: got %s over HTTP and %v over gRPC, want success", name, a.body, err)
			}
			if refusal != "" && (a.status != http.StatusUnauthorized || !strings.Contains(a.body, refusal) ||
				status.Code(err) != codes.Unauthenticated || !strings.Contains(err.Error(), refusal)) {
				t.Errorf("%s: got %s over HTTP and %v over gRPC, want a refusal with %q", name, a.body, err, refusal)
			}
		}
		check("valid", good, "")
		check("none, on the same connection", "", "show a key")
		check("in lower case", "bearer  "+strings.TrimPrefix(good, "Bearer "), "")
		check("without the scheme", strings.TrimPrefix(good, "Bearer "), "before the token")
		check("meant for a proxy", "Bearer eyJhbGciOi", "show a key")
		check("shown to another replica", p.bearer(alicesKey, strangersKey), "is for the replica with the key")
		check("a stranger's", p.bearer(strangersKey, replicaKey), "is not known here")
		time.Sleep(time.Minute)
		check("expired since it was verified", good, "expired")
		good = p.bearer(alicesKey, replicaKey)
		check("renewed", good, "")
		p.server.auth.Change(2, []request.Grant{{Name: "alice"}}, nil)
		check("revoked since it was verified", good, "is not known here")
	})
}

func TestATokenOpensASession(t *testing.T) {
	withKeyedPort(t, func(t *testing.T, p *keyedPort) {
		stream, err := pbftv1.NewClientServiceClient(p.grpc).Session(authorized(t, p.bearer(alicesKey, replicaKey)))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Recv(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute) // The stream outlives its token.
		err = stream.Send(&pbftv1.SessionRequest{
			Opens:    []*pbftv1.Open{{Handle: 1, Client: "alice", Session: 1}},
			Outcomes: []*pbftv1.OutcomeQuery{{Handle: 1, Number: 5}},
		})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := stream.Recv(); err != nil || len(got.GetSingles()) != 1 {
			t.Errorf("got %v, %v, want the outcome", got, err)
		}
	})
}

func TestForgedTokensUseUpOnlyTheirOwnConnection(t *testing.T) {
	withKeyedPort(t, func(t *testing.T, p *keyedPort) {
		forged := "Bearer " + keys.MakeToken(alicesKey, crypto.ClusterID{}, keys.Public(replicaKey),
			time.Now().Add(time.Minute))
		checked := 0
		for range 50 {
			switch err := p.status(t, forged); status.Code(err) {
			case codes.Unauthenticated:
				checked++
			case codes.ResourceExhausted:
			default:
				t.Fatalf("a forged token: got %v, want Unauthenticated or ResourceExhausted", err)
			}
		}
		if checked != futileBurst {
			t.Errorf("%d signatures were checked, want %d", checked, futileBurst)
		}
		if a := p.get(t, "/v1/status", p.bearer(alicesKey, replicaKey)); a.status != http.StatusOK {
			t.Errorf("alice on another connection: got %s, want status 200", a.body)
		}
		time.Sleep(futileEvery)
		if err := p.status(t, p.bearer(alicesKey, replicaKey)); err != nil {
			t.Errorf("alice's later call on the same connection failed: %v", err)
		}
	})
}

func TestAReplicasOwnKeyReadsItsStatusAndMetricsOnly(t *testing.T) {
	withKeyedPort(t, func(t *testing.T, p *keyedPort) {
		own := p.bearer(replicaKey, replicaKey)
		for path, allowed := range map[string]bool{
			"/v1/status": true, "/metrics": true, "/v1/log": false, "/v1/dump": false, "/v1/grants": false,
			"/v1/clients/alice": false,
		} {
			if a := p.get(t, path, own); (a.status == http.StatusOK) != allowed {
				t.Errorf("%s: got %d %.100s, want 200 only for the status and the metrics", path, a.status, a.body)
			}
		}
		if err := p.status(t, own); err != nil {
			t.Error(err)
		}
		if err := p.server.Reconfigure(p.server.config(), []int{0, 1, 2, 3}, strangersKey); err != nil {
			t.Fatal(err)
		}
		if err := p.status(t, p.bearer(replicaKey, strangersKey)); status.Code(err) != codes.Unauthenticated {
			t.Errorf("the retired key: got %v, want Unauthenticated", err)
		}
	})
}

func TestHTTP2IsPreferredOnlyForGRPC(t *testing.T) {
	withKeyedPort(t, func(t *testing.T, p *keyedPort) {
		for _, test := range []struct{ name, offers, want string }{
			{"localhost", "h2 http/1.1", "http/1.1"}, // curl, which wants JSON
			{"localhost", "h2", "h2"},
			{"localhost", "grpc-exp h2 http/1.1", "h2"},
			{keys.ServerName, "http/1.1 h2", "h2"},
			{keys.ServerName, "http/1.1", "http/1.1"},
		} {
			raw, err := testport.Dial(t.Context(), p.addr)
			if err != nil {
				t.Fatal(err)
			}
			settings := keys.Pinned(keys.Public(replicaKey))
			settings.ServerName, settings.NextProtos = test.name, strings.Fields(test.offers)
			c := tls.Client(raw, settings)
			if err := c.Handshake(); err != nil || c.ConnectionState().NegotiatedProtocol != test.want {
				t.Errorf("%+v: got %q, %v", test, c.ConnectionState().NegotiatedProtocol, err)
			}
			raw.Close()
		}
	})
}

func TestATokenCannotChangeThePrimary(t *testing.T) {
	withKeyedPort(t, func(t *testing.T, p *keyedPort) {
		ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", p.bearer(replicaKey, replicaKey))
		_, handover := pbftv1.NewHandoverServiceClient(p.grpc).HandOver(ctx, &pbftv1.HandOverRequest{})
		ctx = metadata.AppendToOutgoingContext(t.Context(), "authorization", p.bearer(alicesKey, replicaKey))
		_, complaint := pbftv1.NewCompatServiceClient(p.grpc).RequestViewChange(ctx, &pbftv1.RequestViewChangeRequest{})
		for _, err := range []error{handover, complaint} {
			if status.Code(err) != codes.PermissionDenied || !strings.Contains(err.Error(), "only read access") {
				t.Errorf("got %v, want a refusal of the token", err)
			}
		}
	})
}

func TestAMalformedAuthorizationHeaderNamesItsFault(t *testing.T) {
	withKeyedPort(t, func(t *testing.T, p *keyedPort) {
		token := strings.TrimPrefix(p.bearer(alicesKey, replicaKey), "Bearer ")
		for _, before := range []string{`Bearer "`, "Bearer \ufeff", "Bearer: ", "Token "} {
			if got := p.get(t, "/v1/status", before+token); !strings.Contains(got.body, "before the token") {
				t.Errorf("a token after %q gets %s", before, got.body)
			}
		}
	})
}
