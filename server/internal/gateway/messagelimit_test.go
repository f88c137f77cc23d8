package gateway

import (
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

func TestCompressedCalls(t *testing.T) {
	p := start(t)
	zip := grpc.UseCompressor(gzip.Name)
	cc := p.dial(t)
	c := pbftv1.NewClientServiceClient(cc)
	for n := range uint64(3) {
		out, err := c.Submit(t.Context(), &pbftv1.SubmitRequest{Client: "z", Number: n, Op: make([]byte, 500<<10)}, zip)
		if err != nil || len(out.GetResult()) < 500<<10 {
			t.Errorf("got a result of %d bytes, want at least 500 KiB; error: %v", len(out.GetResult()), err)
		}
	}
	if n := p.server.port.BodyBytes(); n != 0 {
		t.Errorf("%d bytes of messages are still counted", n)
	}

	w, err := healthv1.NewHealthClient(cc).Watch(t.Context(),
		&healthv1.HealthCheckRequest{Service: strings.Repeat("x", 16<<10)}, zip)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Recv(); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a large message for a method that takes only small ones: got %v, want ResourceExhausted", err)
	}
}

func TestStreamsKeepMessagesWithinABound(t *testing.T) {
	s := &Server{}
	a, b := &stream{s: s}, &stream{s: s}
	message := make([]byte, maxKept/4*3)
	if a.keep(message) == nil || b.keep(message) != nil {
		t.Error("one stream must be able to keep three quarters of the limit, but a second one must not")
	}
	if a.keep(message) == nil || a.keep(nil) != nil || b.keep(message) == nil {
		t.Error("a stream must be able to keep what another one has released")
	}
	b.keep(nil)
	if s.kept.Load() != 0 {
		t.Errorf("%d bytes are still counted", s.kept.Load())
	}
}
