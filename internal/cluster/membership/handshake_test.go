package membership

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// slowHealth takes a second for each check, so that calls overlap.
type slowHealth struct {
	healthv1.UnimplementedHealthServer
}

func (slowHealth) Check(context.Context, *healthv1.HealthCheckRequest) (*healthv1.HealthCheckResponse, error) {
	time.Sleep(time.Second)
	return &healthv1.HealthCheckResponse{}, nil
}

// The test fails if a new version of gRPC no longer behaves as eagerConn assumes.
func TestCallsThatPrecedeTheServersSettingsSucceed(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
		certificate, err := keys.Certificate(key, "127.0.0.1")
		if err != nil {
			t.Fatal(err)
		}
		secure := credentials.NewTLS(&tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{certificate}})
		server := grpc.NewServer(grpc.Creds(secure), grpc.MaxConcurrentStreams(2), grpc.StaticStreamWindowSize(2<<20))
		healthv1.RegisterHealthServer(server, slowHealth{})
		ln := testport.Listen(t)
		testport.Shape(t, ln.Addr().String(), testport.Link{Delay: 100 * time.Millisecond})
		go server.Serve(ln) //nolint:errcheck // it ends with Stop
		defer server.Stop()

		dialer := Dialer{Options: []grpc.DialOption{grpc.WithContextDialer(testport.Dial)}}
		public := crypto.FormatPublicKey(keys.Public(key))
		link, err := dialer.Dial(Endpoint{Addrs: []string{ln.Addr().String()}, Key: public})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = link.Close() }()
		// There are more calls than the server allows at once, and each is larger than the initial window.
		large := &healthv1.HealthCheckRequest{Service: strings.Repeat("x", 100<<10)}
		var calls sync.WaitGroup
		for range 8 {
			calls.Go(func() {
				if _, err := healthv1.NewHealthClient(link).Check(t.Context(), large); err != nil {
					t.Error(err)
				}
			})
		}
		calls.Wait()
	})
}
