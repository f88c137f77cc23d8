package gateway

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/net/grpclimit"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// sessionAs opens a session stream with a person's key.
func (p *guardedPort) sessionAs(t *testing.T, person string) *caller {
	t.Helper()
	desc := &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}
	conn := p.dialAs(t, person, wire.DialOptions(64<<20)...)
	s, err := conn.NewStream(t.Context(), desc, pbftv1.ClientService_Session_FullMethodName)
	if err != nil {
		t.Fatal(err)
	}
	c := &caller{t: t, ClientStream: s}
	c.receive()
	return c
}

// sync waits until the stream has handled everything that was sent, and returns its error if it has ended.
func (c *caller) sync() error {
	c.in.Reads = nil
	m := wire.SessionRequest{Reads: []wire.ReadQuery{{Handle: 1 << 30, ID: 1}}}
	_ = c.SendMsg(&wire.Segments{Parts: [][]byte{m.Append(nil)}}) // tryReceive reports the error.
	for !slices.ContainsFunc(c.in.Reads, func(a wire.ReadAnswer) bool { return a.ID == 1 }) {
		if err := c.tryReceive(); err != nil {
			return err
		}
	}
	return nil
}

func opens(client string, first, n int) (m wire.SessionRequest) {
	for i := range n {
		m.Opens = append(m.Opens, wire.Open{Handle: uint32(first + i), Client: client, Session: uint64(first + i + 1)})
	}
	return m
}

// signed returns a request as "pbft sign" makes it.
func (p *guardedPort) signed(person string, number uint64, op []byte) *pbftv1.SubmitRequest {
	g := request.Group{
		Client: person, Session: request.SessionOfData(p.server.cluster, op),
		Requests: []request.Request{{Number: number, Kind: request.KindOperation, Op: op, ClientTime: request.NoClientTime}},
	}
	sig := request.SignGroup(crypto.NewSigner(keyOf(person)), p.server.cluster, g.AppendSigned(nil))
	return &pbftv1.SubmitRequest{Client: person, Number: number, Op: op, Signature: sig[:]}
}

func asJSON(in *pbftv1.SubmitRequest) string {
	b, _ := wire.Marshaler{}.Marshal(in)
	return string(b)
}

func wantCode(t *testing.T, err error, code codes.Code, text string) {
	t.Helper()
	if status.Code(err) != code || !strings.Contains(status.Convert(err).Message(), text) {
		t.Errorf("got %v, want %v with %q", err, code, text)
	}
}

func TestSessionsOfStrangersAreBounded(t *testing.T) {
	p := startGuarded(t)
	for _, person := range []string{"", "eve"} {
		s := p.sessionAs(t, person)
		s.send(opens("x", 0, maxStrangerHandles))
		if err := s.sync(); err != nil {
			t.Fatal(err)
		}
		s.send(opens("x", maxStrangerHandles, 1))
		wantCode(t, s.sync(), codes.Unauthenticated, "at most 64 sessions")
	}
}

func oneCallForStrangers(o *grpclimit.Options) { o.Strangers.Calls = 1 }

func TestAStreamGainsTheLimitsOfItsGrant(t *testing.T) {
	p := startGuarded(t, oneCallForStrangers)
	s := p.sessionAs(t, "alice")
	s.send(opens("alice", 0, maxStrangerHandles))
	if err := s.sync(); err != nil {
		t.Fatal(err)
	}
	p.grant("alice", "alice", request.RightSubmit)
	s.send(opens("alice", maxStrangerHandles, 1))
	if err := s.sync(); err != nil || len(s.in.Refusals) > 0 {
		t.Fatal(err, s.in.Refusals)
	}
	if _, err := healthv1.NewHealthClient(p.dialAs(t, "")).Check(t.Context(), &healthv1.HealthCheckRequest{}); err != nil {
		t.Errorf("the only call of a stranger failed: %v", err)
	}
	if err := s.sync(); err != nil {
		t.Errorf("a stranger's call has ended the client's stream: %v", err)
	}
}

func TestSessionsOfOneKeyAreBoundedAcrossItsStreams(t *testing.T) {
	p := startGuarded(t)
	p.grant("reader", "reader", request.RightRead)
	p.server.accounts.of(principal{name: "reader"}).handles.Add(maxClientHandles - 2)
	first, second := p.sessionAs(t, "reader"), p.sessionAs(t, "reader")
	first.send(opens("somebody", 0, 2))
	if err := first.sync(); err != nil || len(first.in.Refusals) > 0 {
		t.Fatal(err, first.in.Refusals)
	}
	second.send(opens("somebody", 0, 1))
	if r := second.refusal(); !strings.Contains(r.Message, "this key has reached its limit") {
		t.Errorf("got %+v, want a refusal because the key has reached its limit", r)
	}
}

func TestTheKeyIsCheckedBeforeTheRequestIsRead(t *testing.T) {
	p := startGuarded(t)
	for _, path := range []string{"/request", "/view_change_request", "/v1/read"} {
		if got := p.curl(t, path, "this is no gzip", "Content-Encoding", "gzip"); got.status != http.StatusUnauthorized {
			t.Errorf("%s: got %d %s, want 401", path, got.status, got.body)
		}
	}
	// These calls never send a message, so they get a response only if the server does not wait for one.
	conn := p.dialAs(t, "eve")
	for service, info := range p.server.grpc.GetServiceInfo() {
		for _, m := range info.Methods {
			method := "/" + service + "/" + m.Name
			if policyOf(method).open {
				continue
			}
			s, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
			if err == nil {
				err = s.RecvMsg(new(pbftv1.GetStatusResponse))
			}
			if status.Code(err) != codes.Unauthenticated {
				t.Errorf("%s: got %v, want Unauthenticated", method, err)
			}
		}
	}
}

func TestStrangersShareAnAllowanceForUnpacking(t *testing.T) {
	p := startGuarded(t)
	p.grant("alice", "alice", request.RightSubmit)
	zip, zeros := grpc.UseCompressor(gzip.Name), make([]byte, 100<<10)
	anonymous := pbftv1.NewClientServiceClient(p.dialAs(t, ""))
	if _, err := anonymous.Submit(t.Context(), p.signed("alice", 0, zeros), zip); err != nil {
		t.Errorf("a request within the allowance failed: %v", err)
	}

	p.server.unpacking.SetLimit(rate.Limit(0))
	p.server.unpacking.SetBurst(0)
	_, err := anonymous.Submit(t.Context(), p.signed("alice", 1, zeros), zip)
	wantCode(t, err, codes.ResourceExhausted, "send it uncompressed")
	got := p.curl(t, "/v1/submit", packed(t, asJSON(p.signed("alice", 1, zeros))), "Content-Encoding", "gzip")
	if got.status != http.StatusTooManyRequests {
		t.Errorf("a JSON request beyond the allowance: got %d %s, want 429", got.status, got.body)
	}

	if _, err := pbftv1.NewClientServiceClient(p.dialAs(t, "alice")).Submit(t.Context(), p.signed("alice", 2, zeros),
		zip); err != nil {
		t.Errorf("a request from a caller with a key failed: %v", err)
	}
	if got := p.curl(t, "/v1/submit", packed(t, asJSON(p.signed("alice", 3, []byte("small")))), "Content-Encoding",
		"gzip"); got.status != http.StatusOK {
		t.Errorf("a small request: got %d %s, want 200", got.status, got.body)
	}
}

func TestStalledUploadsGiveWayToASignedRequest(t *testing.T) {
	p := startGuarded(t)
	p.grant("alice", "alice", request.RightSubmit)
	stalled, err := tls.Dial("tcp", p.addr, tlsAs(t, ""))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = stalled.Close() }()
	const size = 100 << 10
	fmt.Fprintf(stalled, "POST /v1/submit HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", size+1, make([]byte, size))
	testport.Until(t, "the server has read the stalled upload", func() bool { return p.server.lobby.size() >= size })
	elsewhere := &load{s: p.server, abort: func() { t.Error("the request of an address that holds less was evicted") }}
	p.server.lobby.mu.Lock()
	p.server.lobby.bytes += p.server.lobbyBytes() - size - 2*smallBody
	p.server.lobby.mu.Unlock()
	if err := elsewhere.add(2 * smallBody); err != nil {
		t.Fatal(err)
	}

	if got := p.curl(t, "/v1/submit", asJSON(p.signed("alice", 0, make([]byte, size/2)))); got.status != http.StatusOK {
		t.Errorf("the signed request: got %d %.200s, want 200", got.status, got.body)
	}
	if answer, _ := io.ReadAll(stalled); !bytes.Contains(answer, []byte(" 429 ")) {
		t.Errorf("the stalled upload: got %s, want 429", answer)
	}
}

func TestStrangersCloseNoConnectionOfAClient(t *testing.T) {
	p := startGuarded(t, oneCallForStrangers)
	p.grant("alice", "alice", request.RightSubmit)
	own, stranger := p.sessionAs(t, "alice"), p.dialAs(t, "")
	first, err := healthv1.NewHealthClient(stranger).Watch(t.Context(), &healthv1.HealthCheckRequest{Service: "unknown"})
	if err == nil {
		_, err = first.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}
	_, _ = healthv1.NewHealthClient(stranger).Check(t.Context(), &healthv1.HealthCheckRequest{}) // This is one too many.
	if _, err := first.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("the stranger's watch: got %v, want Unavailable", err)
	}
	if err := own.sync(); err != nil {
		t.Errorf("the client's stream has ended: %v", err)
	}
}

func TestCallsOfOneKeyAreBounded(t *testing.T) {
	p := startGuarded(t)
	p.grant("reader", "reader", request.RightRead)
	p.server.accounts.of(principal{name: "reader"}).calls.Add(minClientCalls)
	_, err := pbftv1.NewAdminServiceClient(p.dialAs(t, "reader")).GetStatus(t.Context(), &pbftv1.GetStatusRequest{})
	wantCode(t, err, codes.ResourceExhausted, "limit of 1024 open calls")
}

func TestMessagesThatWereHandledStopCounting(t *testing.T) {
	const size = 100 << 10
	p := startGuarded(t, func(o *grpclimit.Options) { o.Clients.Unfinished = 3 * size })
	p.grant("alice", "alice", request.RightSubmit)
	s := p.sessionAs(t, "alice")
	for range 10 {
		s.send(wire.SessionRequest{Reads: []wire.ReadQuery{{Handle: 1 << 30, ID: 2, Op: make([]byte, size)}}})
		if err := s.sync(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestLongListsAreRefusedBeforeTheyAreParsed(t *testing.T) {
	p := start(t)
	_, err := pbftv1.NewCompatServiceClient(p.dial(t)).Order(t.Context(), &pbftv1.OrderRequest{Id: make([]uint64, 1000)})
	wantCode(t, err, codes.InvalidArgument, "too many numbers")
	got := p.curl(t, "/request", `{"id":[`+strings.Repeat("0,", wire.MaxItems+1)+`and the rest is never read`)
	if got.status != http.StatusBadRequest || !strings.Contains(got.body, "the list must have at most") {
		t.Errorf("got %d %s, want 400 because the list is too long", got.status, got.body)
	}
}

func TestALongHandshakeIsRefused(t *testing.T) {
	p := startGuarded(t)
	c := tlsAs(t, "eve")
	chain := &c.Certificates[0].Certificate
	for range 200 {
		*chain = append(*chain, (*chain)[0])
	}
	conn, err := tls.Dial("tcp", p.addr, c)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }()
	fmt.Fprint(conn, "GET /healthz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
	if answer, _ := io.ReadAll(conn); len(answer) > 0 {
		t.Errorf("got %s, want the connection to be closed without a response", answer)
	}
}
