package grpclimit

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

const (
	maxBytes   = 64 << 20 // maxBytes is the test server's limit in each direction.
	maxMessage = 1 << 20

	unaryMethod  = "/test.Echo/Unary"
	streamMethod = "/test.Echo/Stream"
	largeMethod  = "/test.Echo/Large" // largeMethod answers with 1 MiB.
)

var errBusy = errors.New("the test server is busy")

// A port is a server that echoes messages, behind a Guard.
type port struct {
	*Guard
	addr string
}

func start(t *testing.T) *port {
	t.Helper()
	ln := testport.Listen(t)
	p := &port{NewGuard(slog.New(slog.DiscardHandler), maxBytes, maxBytes), ln.Addr().String()}
	echo := func(_ any, ctx context.Context, recv func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		var raw wire.Raw
		if err := recv(&raw); err != nil {
			return nil, err
		}
		data, err := p.Open(ctx, raw.Data, maxMessage, errBusy)
		if method, _ := grpc.Method(ctx); method == largeMethod {
			data = make([]byte, 1<<20)
		}
		return &wire.Raw{Data: data}, err
	}
	echoAll := func(_ any, s grpc.ServerStream) error {
		for {
			answer, err := echo(nil, s.Context(), s.RecvMsg, nil)
			if err == nil {
				err = s.SendMsg(answer)
			}
			if err != nil {
				return err
			}
		}
	}
	s := grpc.NewServer(append(ServerOptions(), wire.ServerOptions(4*maxMessage)...)...)
	s.RegisterService(&grpc.ServiceDesc{
		ServiceName: "test.Echo",
		Methods:     []grpc.MethodDesc{{MethodName: "Unary", Handler: echo}, {MethodName: "Large", Handler: echo}},
		Streams:     []grpc.StreamDesc{{StreamName: "Stream", Handler: echoAll, ServerStreams: true, ClientStreams: true}},
	}, nil)
	go func() { _ = s.Serve(p.Listener(ln)) }() // It returns when the server is stopped.
	t.Cleanup(s.Stop)
	return p
}

func (p *port) dial(t *testing.T) *grpc.ClientConn {
	t.Helper()
	c, err := grpc.NewClient("passthrough:///"+p.addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(wire.Codec())))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// invoke sends a message of the given size in a unary call.
func invoke(t *testing.T, conn *grpc.ClientConn, size int, options ...grpc.CallOption) error {
	t.Helper()
	var answer wire.Raw
	err := conn.Invoke(t.Context(), unaryMethod, &wire.Raw{Data: make([]byte, size)}, &answer, options...)
	if err == nil && len(answer.Data) != size {
		t.Errorf("the server has received %d bytes, want %d", len(answer.Data), size)
	}
	return err
}

// A caller is a stream that has a connection of its own.
type caller struct {
	t *testing.T
	grpc.ClientStream
}

// session opens a stream, and returns once the server has counted it.
func (p *port) session(t *testing.T) *caller {
	t.Helper()
	s, err := p.dial(t).NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, streamMethod)
	if err != nil {
		t.Fatal(err)
	}
	c := &caller{t, s}
	c.echo(1)
	return c
}

// echo sends a message of the given size, and waits for the answer.
func (c *caller) echo(size int) {
	c.t.Helper()
	if err := errors.Join(c.SendMsg(&wire.Raw{Data: make([]byte, size)}), c.RecvMsg(new(wire.Raw))); err != nil {
		c.t.Fatal(err)
	}
}

func TestTheSizeLimitAppliesBeforeAndAfterUnpacking(t *testing.T) {
	conn := start(t).dial(t)
	for _, options := range [][]grpc.CallOption{nil, {grpc.UseCompressor(gzip.Name)}} {
		if err := invoke(t, conn, maxMessage, options...); err != nil {
			t.Errorf("a message at the limit: %v", err)
		}
		s := status.Convert(invoke(t, conn, maxMessage+1, options...))
		const want = "the message is too large; the limit for this method is 1048576 bytes"
		if s.Code() != codes.ResourceExhausted || s.Message() != want {
			t.Errorf("a message beyond the limit: got %v, want ResourceExhausted with %q", s, want)
		}
	}
}

func TestAGuardUnpacksOnlyWhatItHasRoomFor(t *testing.T) {
	p := start(t)
	conn, zip := p.dial(t), grpc.UseCompressor(gzip.Name)
	const others = guardUnpacking - maxMessage
	p.unpacking.Store(others)
	if err := invoke(t, conn, maxMessage, zip); status.Convert(err).Message() != errBusy.Error() {
		t.Errorf("a large message: got %v, want %v", err, errBusy)
	}
	if err := invoke(t, conn, maxMessage/4, zip); err != nil {
		t.Errorf("a small message: %v", err)
	}
	if n := p.unpacking.Load() - others; n != 0 {
		t.Errorf("%d bytes are still counted", n)
	}
}
