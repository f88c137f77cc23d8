package liar

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/net/oneport"
	"github.com/pbft-go/pbft/internal/net/tcp"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// host is the address of every replica in a test.
const host = "127.0.0.1"

// A front is the public port of one replica, as clients see it.
type front struct {
	l       *Liar
	lies    bool
	replica *grpc.ClientConn
}

// Front serves a replica's public port on ln, until stop is called or the test ends. The real replica listens at the
// address behind. The cluster should have the address of ln on record, so that no client learns a way round the liar.
func (l *Liar) Front(t testing.TB, ln net.Listener, index int, key ed25519.PrivateKey, behind string) (stop func()) {
	t.Helper()
	f := &front{l: l, lies: index == l.o.Index}
	l.mu.Lock()
	l.signers[index] = crypto.NewSigner(key)
	if f.lies {
		_, l.port, _ = net.SplitHostPort(ln.Addr().String())
	}
	l.mu.Unlock()

	secure, err := f.handshake(key)
	if err != nil {
		t.Fatal(err)
	}
	routes, err := f.routes(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := f.connect(key, behind); err != nil {
		t.Fatal(err)
	}

	port := oneport.New(ln, oneport.Options{Secure: secure, Timeout: testport.Patience})
	forJSON := &http.Server{Handler: routes}
	forGRPC := grpc.NewServer(grpc.UnknownServiceHandler(f.serveGRPC),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 1, PermitWithoutStream: true}))

	// Each of these ends with an error when it is stopped. If one ends earlier, the clients fail the test.
	var serving sync.WaitGroup
	serving.Go(func() { _ = port.Serve() })
	serving.Go(func() { _ = forJSON.Serve(port.HTTP) })
	serving.Go(func() { _ = forGRPC.Serve(port.GRPC) })

	stop = sync.OnceFunc(func() {
		_ = port.Close()
		_ = forJSON.Close()
		forGRPC.Stop()
		f.replica.Close()
		serving.Wait()
	})
	t.Cleanup(stop)
	return stop
}

// handshake returns the function that secures a client's connection.
func (f *front) handshake(key ed25519.PrivateKey) (func(net.Conn) (net.Conn, error), error) {
	own, err := keys.Certificate(key, host)
	c := &tls.Config{
		Certificates: []tls.Certificate{own}, NextProtos: []string{"h2", "http/1.1"}, DynamicRecordSizingDisabled: true,
	}

	return func(raw net.Conn) (net.Conn, error) {
		if f.lies {
			raw = counted{Conn: raw, sent: &f.l.sent}
		}
		conn := tls.Server(raw, c)
		return conn, conn.Handshake()
	}, err
}

// A counted is a connection that counts the bytes that are written to it.
type counted struct {
	net.Conn
	sent *atomic.Int64
}

func (c counted) Write(b []byte) (int, error) {
	c.sent.Add(int64(len(b)))
	return c.Conn.Write(b)
}

// connect prepares the connection to the real replica.
func (f *front) connect(key ed25519.PrivateKey, addr string) error {
	pinned := keys.Pinned(keys.Public(key))
	err := keys.Present(pinned, f.l.o.Caller, "caller")
	if err != nil {
		return err
	}

	f.replica, err = grpc.NewClient("passthrough:///"+addr, tcp.Backoff(), grpc.WithContextDialer(testport.Dial),
		grpc.WithTransportCredentials(credentials.NewTLS(pinned)),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(wire.MaxPageMessage)))
	return err
}

// A method is a method of any service, as one call uses it.
type method struct {
	protoreflect.MethodDescriptor
	path          string
	input, output protoreflect.MessageType

	// sessions holds the sessions that the call has opened, by handle. The liar's mutex guards it.
	sessions map[uint32]uint64
}

func methodAt(path string) (m method, err error) {
	name := protoreflect.FullName(strings.ReplaceAll(strings.TrimPrefix(path, "/"), "/", "."))
	found, _ := protoregistry.GlobalFiles.FindDescriptorByName(name)
	descriptor, ok := found.(protoreflect.MethodDescriptor)
	if !ok {
		return m, status.Errorf(codes.Unimplemented, "there is no method %s", path)
	}

	m = method{MethodDescriptor: descriptor, path: path, sessions: map[uint32]uint64{}}
	if m.input, err = protoregistry.GlobalTypes.FindMessageByName(m.Input().FullName()); err != nil {
		return m, err
	}
	m.output, err = protoregistry.GlobalTypes.FindMessageByName(m.Output().FullName())
	return m, err
}

func (m method) newInput() proto.Message  { return m.input.New().Interface() }
func (m method) newOutput() proto.Message { return m.output.New().Interface() }

func (f *front) serveGRPC(_ any, client grpc.ServerStream) error {
	path, _ := grpc.MethodFromServerStream(client)
	m, err := methodAt(path)
	if err != nil {
		return err
	}

	header, _ := metadata.FromIncomingContext(client.Context())
	ctx := metadata.NewOutgoingContext(client.Context(), header)
	if m.IsStreamingServer() {
		return f.stream(ctx, m, client)
	}

	in := m.newInput()
	if err := client.RecvMsg(in); err != nil {
		return err
	}
	out, trailer, err := f.unary(ctx, m, in)
	client.SetTrailer(trailer)
	if err != nil {
		return err
	}
	return client.SendMsg(out)
}

// routes returns the JSON routes of the services that the libraries use. The generated code turns each request into a
// call of Invoke, so the libraries hear the same lies as the Go client.
func (f *front) routes(ctx context.Context) (http.Handler, error) {
	mux := runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, paddedJSON{}),
		runtime.WithErrorHandler(writeError),
		runtime.WithWriteContentLength(),
	)
	return mux, errors.Join(
		pbftv1.RegisterClientServiceHandlerClient(ctx, mux, pbftv1.NewClientServiceClient(f)),
		pbftv1.RegisterClusterServiceHandlerClient(ctx, mux, pbftv1.NewClusterServiceClient(f)),
		pbftv1.RegisterConfigurationServiceHandlerClient(ctx, mux, pbftv1.NewConfigurationServiceClient(f)),
	)
}

// Invoke implements grpc.ClientConnInterface.
func (f *front) Invoke(ctx context.Context, path string, in, out any, _ ...grpc.CallOption) error {
	m, err := methodAt(path)
	if err != nil {
		return err
	}

	if f.isSevered() {
		return status.Error(codes.Unavailable, "the network has lost the call")
	}

	said, _, err := f.unary(ctx, m, in.(proto.Message))
	if err == nil {
		proto.Merge(out.(proto.Message), said)
	}
	return err
}

// NewStream implements grpc.ClientConnInterface. The generated routes have no streams.
func (*front) NewStream(_ context.Context, _ *grpc.StreamDesc, path string, _ ...grpc.CallOption) (
	grpc.ClientStream, error,
) {
	return nil, fmt.Errorf("the liar cannot relay the stream %s as JSON", path)
}

// paddedJSON writes what a replica writes, and pads the JSON of a padded message too.
type paddedJSON struct{ wire.Marshaler }

// Marshal implements runtime.Marshaler.
func (p paddedJSON) Marshal(v any) ([]byte, error) {
	text, err := p.Marshaler.Marshal(v)
	if m, ok := v.(proto.Message); err != nil || !ok || !isPadded(m) {
		return text, err
	}
	return fmt.Appendf(nil, `{"padding":"%s",%s`, bytes.Repeat([]byte("A"), paddingBytes), text[1:]), nil
}

// writeError writes an error in the form that a replica does.
func writeError(
	_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, _ *http.Request, err error,
) {
	failure := status.Convert(err)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(runtime.HTTPStatusFromCode(failure.Code()))

	body := map[string]string{"code": code.Code(failure.Code()).String(), "message": failure.Message()}
	_ = json.NewEncoder(w).Encode(body) // The caller may have left.
}
