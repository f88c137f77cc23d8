package gateway

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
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

// fillWithStrangers opens as many calls as strangers may have, which must all stay open.
func (p *simulatedPort) fillWithStrangers() []*testport.RawGRPC {
	conns := p.holdCalls("", healthv1.Health_Watch_FullMethodName, 2048)
	if slices.ContainsFunc(conns, isClosed) {
		p.t.Error("a call of a client counts towards the limit of the strangers")
	}
	return conns
}

func isClosed(c *testport.RawGRPC) bool { return !c.IsOpen() }

func TestAStreamGainsTheLimitsOfItsGrant(t *testing.T) {
	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		s := p.sessionAs(t, "carol")
		s.send(opens("carol", 0, maxStrangerHandles))
		if err := s.sync(); err != nil {
			t.Fatal(err)
		}

		p.grant("carol", "carol", request.RightSubmit)
		s.send(opens("carol", maxStrangerHandles, 1))
		if err := s.sync(); err != nil || len(s.in.Refusals) > 0 {
			t.Fatal(err, s.in.Refusals)
		}

		p.fillWithStrangers()
		if err := s.sync(); err != nil {
			t.Errorf("a stranger's call has ended the client's stream: %v", err)
		}
	})
}

func TestStrangersCloseNoConnectionOfAClient(t *testing.T) {
	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		own := p.sessionAs(t, "alice")
		strangers := append(p.fillWithStrangers(), p.holdCalls("", healthv1.Health_Watch_FullMethodName, 1)...)
		if !slices.ContainsFunc(strangers, isClosed) {
			t.Error("the strangers have kept one call too many")
		}
		if err := own.sync(); err != nil {
			t.Errorf("the client's stream has ended: %v", err)
		}
	})
}

func TestSessionsOfOneKeyAreBoundedAcrossItsStreams(t *testing.T) {
	p := startGuarded(t)
	p.grant("reader", "reader", request.RightRead)
	p.server.port.AccountOf("reader").Handles.Add(maxClientHandles - 2)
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
	for _, method := range publicMethods() {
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

// publicMethods lists the methods in the proto files, apart from those that only peers and reply URLs serve.
func publicMethods() (all []string) {
	others := []protoreflect.Name{"PeerService", "ProofService", "ReplyService"}
	protoregistry.GlobalFiles.RangeFilesByPackage("pbft.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := 0; j < service.Methods().Len() && !slices.Contains(others, service.Name()); j++ {
				all = append(all, fmt.Sprintf("/%s/%s", service.FullName(), service.Methods().Get(j).Name()))
			}
		}
		return true
	})
	return all
}

func TestA401HasAChallenge(t *testing.T) {
	if a := startGuarded(t).curl(t, "/request", "{}"); a.status != 401 || a.header.Get("WWW-Authenticate") == "" {
		t.Errorf("got %d with the headers %v", a.status, a.header)
	}
}

func TestStrangersShareAnAllowanceForUnpacking(t *testing.T) {
	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		transport := testport.Transport()
		transport.DialContext = func(context.Context, string, string) (net.Conn, error) { return p.connect("", ""), nil }
		p.client = &http.Client{Transport: transport}

		// The clock stands still, so the allowance of 4 MiB is not renewed.
		zip, zeros := grpc.UseCompressor(gzip.Name), make([]byte, 100<<10)
		anonymous := pbftv1.NewClientServiceClient(p.rpc(""))
		var err error
		var n uint64
		for ; err == nil && n < 100; n++ {
			_, err = anonymous.Submit(t.Context(), p.signed("alice", n, zeros), zip)
		}
		wantCode(t, err, codes.ResourceExhausted, "send it uncompressed")
		if n < 40 {
			t.Errorf("request %d failed, although it was within the allowance", n)
		}

		post := func(op []byte) answered {
			return p.curl(t, "/v1/submit", packed(t, asJSON(p.signed("alice", n, op))), "Content-Encoding", "gzip")
		}
		post(zeros).want(t, http.StatusTooManyRequests)
		post([]byte("small")).want(t, http.StatusOK)

		_, err = pbftv1.NewClientServiceClient(p.rpc("alice")).Submit(t.Context(), p.signed("alice", n+1, zeros), zip)
		wantCode(t, err, codes.OK, "")
	})
}

func TestMessagesThatWereHandledStopCounting(t *testing.T) {
	const size, limit = 1 << 20, 128 << 20
	p := startGuarded(t)
	p.grant("alice", "alice", request.RightSubmit)
	s := p.sessionAs(t, "alice")
	for range limit/size + 1 {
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
