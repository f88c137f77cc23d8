package phrase_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/test/bufconn"

	"github.com/pbft-go/pbft/internal/base/phrase"
)

type dialer = func(context.Context, string) (net.Conn, error)

// failure returns the text of the error of a call that accepts only empty responses.
func failure(t *testing.T, dial dialer, creds credentials.TransportCredentials) string {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///peer", grpc.WithContextDialer(dial), grpc.WithTransportCredentials(creds))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	_, err = healthv1.NewHealthClient(conn).Check(t.Context(), &healthv1.HealthCheckRequest{}, grpc.MaxCallRecvMsgSize(0))
	if err == nil {
		t.Fatal("the call succeeded")
	}
	return err.Error()
}

// An answering connection ignores what it is sent, and ends after its answer.
type answering struct {
	net.Conn
	answer io.Reader
}

func (c answering) Read(b []byte) (int, error) { return c.answer.Read(b) }
func (answering) Write(b []byte) (int, error)  { return len(b), nil }

func TestGRPCStillDescribesAFailedHandshakeAlike(t *testing.T) {
	const badCertificate = "\x15\x03\x03\x00\x02\x02\x2a" // This is a record with a fatal alert.

	for answer, pattern := range map[string]string{
		"":                 phrase.GRPCHungUp,
		badCertificate:     phrase.GRPCHandshake + phrase.TLSRefused,
		"HTTP/1.1 400 Bad": phrase.GRPCHandshake + "tls: " + phrase.TLSAbsent,
	} {
		dial := func(context.Context, string) (net.Conn, error) {
			conn, _ := net.Pipe()
			return answering{Conn: conn, answer: strings.NewReader(answer)}, nil
		}
		got := failure(t, dial, credentials.NewTLS(&tls.Config{}))
		if !regexp.MustCompile(pattern).MatchString(got) {
			t.Errorf("the answer %q gives %q, want %q", answer, got, pattern)
		}
	}
}

func TestGRPCStillDescribesAFailedDialAlike(t *testing.T) {
	dial := func(context.Context, string) (net.Conn, error) { return nil, errors.New("no route") }
	if got := failure(t, dial, insecure.NewCredentials()); !strings.Contains(got, phrase.GRPCDialling+"no route") {
		t.Errorf("got %q", got)
	}
}

func TestGRPCStillDescribesALargeMessageAlike(t *testing.T) {
	listener := bufconn.Listen(1 << 16)
	server := grpc.NewServer()
	healthv1.RegisterHealthServer(server, health.NewServer())
	go func() { _ = server.Serve(listener) }() // If it fails, so does the call.
	defer server.Stop()

	dial := func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }
	if got := failure(t, dial, insecure.NewCredentials()); !strings.Contains(got, phrase.GRPCTooLarge) {
		t.Errorf("got %q", got)
	}
}
