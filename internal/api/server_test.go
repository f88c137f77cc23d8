package api

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A fakeBackend is a cluster that is always ready. The methods that no test reaches panic.
type fakeBackend struct {
	Backend
	c *config.Config
}

func (f fakeBackend) Config() *config.Config { return f.c }
func (f fakeBackend) RulesVersion() uint64   { return f.c.RulesVersion }
func (fakeBackend) Application() string      { return "kv" }
func (fakeBackend) View() uint64             { return 0 }

// Resume sends one large page.
func (fakeBackend) Resume(ctx context.Context, _ feed.Selection, from feed.Cursor, send func(*feed.Page) error) error {
	entry := feed.Entry{Position: from.Position, Client: "c", Op: make([]byte, 2*smallBody)}
	if err := send(&feed.Page{From: from.Position, Next: from.Next(), Entries: []feed.Entry{entry}}); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

// A fakeGate believes the name in the header authorization of a gRPC call. All other callers are strangers.
type fakeGate struct{ noGate }

func (fakeGate) AdmitRequest(context.Context, string) (Caller, error) {
	return Caller{Stranger: true}, nil
}

func (fakeGate) AdmitCall(ctx context.Context, _ string) (context.Context, Caller, error) {
	name := strings.Join(metadata.ValueFromIncomingContext(ctx, "authorization"), "")
	return ctx, Caller{Name: name, Stranger: name == ""}, nil
}

// A port is a Server with its handlers, and with a socket for each protocol.
type port struct {
	*Server
	addr string // addr is the address for HTTP.
	conn *grpc.ClientConn
}

// fakeHandlers executes every write at once.
type fakeHandlers struct {
	pbftv1.UnimplementedCompatServiceServer
	pbftv1.UnimplementedClientServiceServer
	Queries
}

func (fakeHandlers) Order(context.Context, *pbftv1.OrderRequest) (*pbftv1.OrderResponse, error) {
	return new(pbftv1.OrderResponse), nil
}

func (h fakeHandlers) Submit(ctx context.Context, in *pbftv1.SubmitRequest) (*pbftv1.SubmitResponse, error) {
	return new(pbftv1.SubmitResponse), h.s.SignedBy(ctx, in.GetClient())
}

// start serves a port until the test ends.
func start(t *testing.T, o Options, changes ...func(*config.Config)) *port {
	t.Helper()
	c := &config.Config{RulesVersion: rules.Latest, MaxBatchBytes: 1 << 20, NetworkTimeout: time.Minute}
	for _, change := range changes {
		change(c)
	}

	o.Logger = slog.New(slog.DiscardHandler)
	s, err := New(o, fakeBackend{c: c})
	if err == nil {
		err = s.Register(fakeHandlers{Queries: s.Queries()})
	}
	if err != nil {
		t.Fatal(err)
	}

	forHTTP, forGRPC := testport.Listen(t), testport.Listen(t)
	conn, err := grpc.NewClient("passthrough:///"+forGRPC.Addr().String(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}

	var serving sync.WaitGroup
	servers := s.Servers(nil)
	serving.Go(func() { _ = servers.HTTP.Serve(forHTTP) })
	serving.Go(func() { _ = servers.ServeGRPC(forGRPC) })
	t.Cleanup(func() {
		if err := errors.Join(conn.Close(), s.Shutdown(context.Background())); err != nil {
			t.Error(err)
		}
		s.Close()
		serving.Wait()
	})
	return &port{Server: s, addr: forHTTP.Addr().String(), conn: conn}
}

// answered is an HTTP response.
type answered struct {
	status int
	header http.Header
	body   string
}

func (p *port) send(t *testing.T, method, path, body string) answered {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+p.addr+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}

	response, err := testport.Transport().RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answered{status: response.StatusCode, header: response.Header, body: string(text)}
}
