package gateway

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	reflection "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/auth"
)

// A simulatedPort is a guardedPort on the fake clock, at which alice and bob have rights.
type simulatedPort struct {
	*guardedPort
	t *testing.T

	mu  sync.Mutex
	log strings.Builder
}

// laggingReplica is a backend that never catches up with the cluster.
type laggingReplica struct{ *fake }

func (laggingReplica) CatchUp(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func simulate(t *testing.T, lagging bool, test func(*testing.T, *simulatedPort)) {
	simulateAmong(t, lagging, 1, test)
}

// simulateAmong is like simulate, for a process whose files are shared by the given number of replicas.
func simulateAmong(t *testing.T, lagging bool, replicas int, test func(*testing.T, *simulatedPort)) {
	testport.Simulate(t, func(t *testing.T) {
		c, err := config.Parse("sample", []byte(sample))
		if err != nil {
			t.Fatal(err)
		}
		for i := range c.Nodes {
			c.Nodes[i].Key = crypto.FormatPublicKey(publicKeyOf("replica"))
		}
		f, ln := newFake(c), testport.Listen(t)
		p := &simulatedPort{guardedPort: &guardedPort{port: &port{fake: f, addr: ln.Addr().String()}}, t: t}
		var backend Backend = f
		if lagging {
			backend = laggingReplica{f}
		}
		f.server, err = New(Options{
			Config: c, Index: 2, Key: keyOf("replica"), Auth: auth.New(c.ClusterID, nil, 1),
			Logger: slog.New(slog.NewTextHandler(p, nil)), ReplicasInProcess: replicas,
		}, backend)
		if err != nil {
			t.Fatal(err)
		}
		served := make(chan error, 1)
		go func() { served <- f.server.Serve(ln) }()
		t.Cleanup(func() {
			if err := errors.Join(f.server.Stop(context.Background()), <-served); err != nil {
				t.Error(err)
			}
			close(f.tasks)
		})
		p.grantIDs("alice", 4)
		p.grantIDs("bob", 4)
		test(t, p)
	})
}

func (p *simulatedPort) Write(line []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.Write(line)
}

func (p *simulatedPort) linesWith(text string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.Count(p.log.String(), text)
}

func (p *simulatedPort) grantIDs(name string, ids uint32) {
	p.batch++
	p.server.auth.Change(p.batch, []request.Grant{
		{Name: name, Key: request.Key(publicKeyOf(name)), Rights: request.RightSubmit | request.RightRead, IDs: ids},
	}, nil)
}

// connect opens a connection with a person's key, and sends text on it.
func (p *simulatedPort) connect(person, text string) net.Conn {
	raw, err := testport.Dial(p.t.Context(), p.addr)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { raw.Close() })
	c := tls.Client(raw, tlsAs(p.t, person))
	if _, err := io.WriteString(c, text); err != nil {
		p.t.Fatal(err)
	}
	return c
}

func (p *simulatedPort) rpc(person string) *grpc.ClientConn {
	return p.dialAs(p.t, person, wire.DialOptions(64<<20)...)
}

func TestHandshakesOfOneAddressAreSlowedDown(t *testing.T) {
	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		began := time.Now()
		var callers sync.WaitGroup
		for range 100 + 25 {
			callers.Go(func() { p.connect("eve", "GET") })
		}
		callers.Wait()
		cores := time.Duration(max(runtime.GOMAXPROCS(0)/2, 1))
		if took := time.Since(began); took < time.Second/2/cores {
			t.Errorf("125 handshakes took %v, want a burst of 100 and then 50 per second and core", took)
		}
	})
}

func TestSlowCallersAreClosed(t *testing.T) {
	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		closedAfter := func(what string, want time.Duration, await func()) {
			began := time.Now()
			await()
			if took := time.Since(began).Round(time.Second); took != want {
				t.Errorf("a connection with %s was closed after %v, want %v", what, took, want)
			}
		}
		closedAfter("no request", 5*time.Second, func() { _, _ = io.ReadAll(p.connect("eve", "")) })
		closedAfter("unfinished headers", 5*time.Second, func() { _, _ = io.ReadAll(p.connect("eve", "GET /")) })
		closedAfter("an unfinished message", time.Minute, func() {
			c := testport.NewRawGRPC(p.connect("eve", ""))
			c.Begin(pbftv1.ClientService_Submit_FullMethodName, 100<<10)
			testport.Until(t, "the connection is closed", func() bool { return !c.IsOpen() })
		})
	})
}

func TestLargeHeadersAndLargeUnpackedMessagesAreRefused(t *testing.T) {
	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		answer, _ := io.ReadAll(p.connect("eve", "GET /healthz HTTP/1.1\r\nX: "+strings.Repeat("x", 21<<10)+"\r\n\r\n"))
		if !strings.HasPrefix(string(answer), "HTTP/1.1 431 ") {
			t.Errorf("large headers got %.40q, want status 431", answer)
		}
		client := pbftv1.NewClientServiceClient(p.rpc("alice"))
		_, err := client.Submit(t.Context(), &pbftv1.SubmitRequest{Op: make([]byte, 5<<20)}, grpc.UseCompressor(gzip.Name))
		wantCode(t, err, codes.ResourceExhausted, "4194304 bytes")
		_, err = client.Submit(metadata.AppendToOutgoingContext(t.Context(), "x", strings.Repeat("x", 16<<10)), nil)
		wantCode(t, err, codes.Internal, "16384 bytes")
	})
}

func TestRepliesOfReplicasAreRefused(t *testing.T) {
	if got := start(t).send(t, http.MethodGet, "/v1/log", nil, "User-Agent", "pbft"); got.status != http.StatusForbidden {
		t.Errorf("got %d %s, want 403", got.status, got.body)
	}
}

func TestStrangersHaveSmallLimitsOnWhatGRPCHoldsForThem(t *testing.T) {
	echoed, err := proto.Marshal(&reflection.ServerReflectionRequest{
		Host: strings.Repeat("h", 15<<10), MessageRequest: &reflection.ServerReflectionRequest_ListServices{},
	})
	if err != nil {
		t.Fatal(err)
	}
	for limit, c := range map[string]struct {
		each, fit int // The limit has room for fit connections with so many calls each.
		call      func(*testport.RawGRPC)
	}{
		"open calls of strangers": {250, 8, func(c *testport.RawGRPC) { c.Begin(healthv1.Health_Watch_FullMethodName, 1) }},
		"unfinished messages of strangers": {10, 6, func(c *testport.RawGRPC) {
			c.Begin(pbftv1.ClientService_Submit_FullMethodName, 250<<10)
		}},
		"strangers have not read": {100, 5, func(c *testport.RawGRPC) {
			c.Call(reflection.ServerReflection_ServerReflectionInfo_FullMethodName, echoed)
		}},
	} {
		simulate(t, false, func(t *testing.T, p *simulatedPort) {
			conns, open := make([]*testport.RawGRPC, c.fit+3), 0
			for i := range conns {
				conns[i] = testport.NewRawGRPC(p.connect("eve", ""))
				for range c.each {
					c.call(conns[i])
				}
				conns[i].IsOpen()
			}
			for _, conn := range conns {
				if conn.IsOpen() {
					open++
				}
			}
			if lines := p.linesWith(limit); open != c.fit || lines != 1 {
				t.Errorf("%s: %d connections are open and %d lines were logged, want %d and 1", limit, open, lines, c.fit)
			}
		})
	}
}

// holdCalls begins n calls of a streaming method with a person's key, and returns the connections that keep them open.
func (p *simulatedPort) holdCalls(person, method string, n int) (conns []*testport.RawGRPC) {
	const perConn = 250
	for ; n > 0; n -= perConn {
		c := testport.NewRawGRPC(p.connect(person, ""))
		for range min(n, perConn) {
			c.Begin(method, 1)
		}
		c.IsOpen()
		conns = append(conns, c)
	}

	synctest.Wait()
	return conns
}

func TestTheCallsOfAClientDependOnItsIDs(t *testing.T) {
	for ids, most := range map[uint32]int{1: 1024, 6: 1536, 100: 8192} {
		simulate(t, false, func(t *testing.T, p *simulatedPort) {
			p.grantIDs("alice", ids)
			client := pbftv1.NewAdminServiceClient(p.rpc("alice"))

			p.holdCalls("alice", pbftv1.FollowService_Follow_FullMethodName, most-1)
			_, err := client.GetStatus(t.Context(), new(pbftv1.GetStatusRequest))
			wantCode(t, err, codes.OK, "")

			p.holdCalls("alice", pbftv1.FollowService_Follow_FullMethodName, 1)
			_, err = client.GetStatus(t.Context(), new(pbftv1.GetStatusRequest))
			wantCode(t, err, codes.ResourceExhausted, fmt.Sprintf("limit of %d open calls", most))
		})
	}
}

func TestAClientMayHoldNoMoreRepliesThanRemainFree(t *testing.T) {
	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		const half = 128 << 20
		p.server.replies.Add(half)
		p.server.port.AccountOf("alice").Replies.Add(half)
		wantCode(t, p.sessionAs(t, "alice").sync(), codes.ResourceExhausted, "replies are queued")
		wantCode(t, p.sessionAs(t, "bob").sync(), codes.OK, "")
	})
}

func TestStrangersHaveSmallQueuesOfReplies(t *testing.T) {
	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		s := p.sessionAs(t, "eve")
		s.send(opens("x", 0, 1))

		// The refusals soon fill gRPC's window, because nobody reads them. The end of the stream may then be stuck behind
		// them, so the loop must stop by itself, well before the server closes a stranger's idle connection.
		var err error
		for i := 0; i < 50 && err == nil; i++ {
			m := wire.SessionRequest{Outcomes: make([]wire.OutcomeQuery, wire.MaxItems)}
			err = s.SendMsg(&wire.Segments{Parts: [][]byte{m.Append(nil)}})
			time.Sleep(10 * time.Millisecond)
		}
		wantCode(t, s.sync(), codes.ResourceExhausted, "more than 65536 bytes")

		p.server.strangerReplies.Add(16 << 20)
		wantCode(t, p.sessionAs(t, "eve").sync(), codes.ResourceExhausted, "replies are queued")
		wantCode(t, p.sessionAs(t, "alice").sync(), codes.OK, "")
	})
}

func TestAStreamHasALimitedNumberOfSessions(t *testing.T) {
	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		s := p.sessionAs(t, "alice")
		for first := 0; first < 65_536; first += wire.MaxItems {
			s.send(opens("alice", first, wire.MaxItems))
		}
		if err := s.sync(); err != nil || len(s.in.Refusals) > 0 {
			t.Fatal(err, s.in.Refusals)
		}
		s.send(opens("alice", 65_536, 1))
		if err := s.sync(); len(s.in.Refusals) != 1 || !strings.Contains(s.in.Refusals[0].Message, "limit of 65536") {
			t.Errorf("got the refusals %+v and the error %v, want the limit", s.in.Refusals, err)
		}
	})
}

func TestFewRefusalsWaitForTheReplicaToCatchUp(t *testing.T) {
	simulate(t, true, func(t *testing.T, p *simulatedPort) {
		ended := make(chan error, 2*130)
		for range 2 {
			client := pbftv1.NewAdminServiceClient(p.rpc("eve"))
			for range 130 {
				go func() {
					_, err := client.GetStatus(t.Context(), new(pbftv1.GetStatusRequest))
					ended <- err
				}()
			}
		}
		time.Sleep(time.Second)
		if len(ended) != 2*130-256 {
			t.Fatalf("%d calls are waiting, want 256", 2*130-len(ended))
		}
		wantCode(t, <-ended, codes.Unavailable, "256 callers without rights")
	})
}

func TestReceiptsAreSignedAtALimitedRate(t *testing.T) {
	simulate(t, true, func(t *testing.T, p *simulatedPort) {
		client, began := pbftv1.NewReceiptServiceClient(p.rpc("alice")), time.Now()
		for range 300 {
			_, err := client.GetReceipt(t.Context(), &pbftv1.GetReceiptRequest{Client: "alice"})
			wantCode(t, err, codes.NotFound, "not been executed")
		}
		if took := time.Since(began).Round(time.Second); took != 2*time.Second {
			t.Errorf("300 calls took %v, want a burst of 100 and then 100 per second", took)
		}
	})
}

func TestOnlyProofsOfOldBatchesCountAgainstTheRateOfReceipts(t *testing.T) {
	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		in := p.signed("alice", 0, nil)
		if _, err := pbftv1.NewClientServiceClient(p.rpc("alice")).Submit(t.Context(), in); err != nil {
			t.Fatal(err)
		}

		ctx := withKey(t.Context(), publicKeyOf("alice"))
		for _, want := range []time.Duration{0, 2 * time.Second} {
			began := time.Now()
			for range 300 {
				if n, _, err := p.server.batchOf(ctx, "alice", in.GetNumber()); n != 1 || err != nil {
					t.Fatalf("got batch %d and %v, want batch 1", n, err)
				}
			}
			if took := time.Since(began).Round(time.Second); took != want {
				t.Errorf("300 calls took %v, want %v", took, want)
			}
			p.locked(func() { p.next += recentBatches })
		}
	})
}

func TestInvalidSignaturesAreAnsweredSlowlyAndEndAStream(t *testing.T) {
	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		forged := p.signed("alice", 0, nil)
		forged.Number++
		client, began := pbftv1.NewClientServiceClient(p.rpc("alice")), time.Now()
		var calls sync.WaitGroup
		for range 320 {
			calls.Go(func() {
				_, err := client.Submit(t.Context(), forged)
				wantCode(t, err, codes.Unauthenticated, "signature")
			})
		}
		calls.Wait()
		if time.Since(began) < time.Second {
			t.Errorf("320 invalid signatures were answered in %v, want at least a second", time.Since(began))
		}

		s, g := p.sessionAs(t, "alice"), group(0, 1)
		g.Signature = forged.GetSignature()
		s.send(wire.SessionRequest{Opens: opens("alice", 0, 1).Opens, Groups: []wire.Group{g}})
		wantCode(t, s.sync(), codes.Unauthenticated, "signature")
	})
}

func TestALimitedNumberOfSessionsGetVouchers(t *testing.T) {
	s, _ := withPeers(t)
	out := newOutbox(&s.replies)
	for i := range uint64(16_384 + 1) {
		if got := s.subscriptions.open(sessionKey{"alice", i}, out, 0, tickets[:1]) != nil; got != (i < 16_384) {
			t.Fatalf("session %d gets vouchers: %t", i+1, got)
		}
	}
}

func TestALimitedNumberOfReadsWaitForAQuorum(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		s, _ := withPeers(t)
		fill := func(owner string) (waiting int) {
			for refused := false; !refused && waiting <= 8192; waiting++ {
				s.reads.begin(owner, []byte("x"), 1, tickets, func(*quorumRead, bool) { refused = true })
			}
			return waiting - 1
		}
		if flood, other := fill("flood"), fill("other"); flood != 7168 || other != 61 {
			t.Errorf("%d reads of one name are waiting and %d of another, want 7168 and 61", flood, other)
		}
		s.reads.expire(time.Now().Add(time.Minute))
		s.reads.bytes = 64<<20 - 3*len("read x")
		if got := fill("flood"); got != 3 {
			t.Errorf("%d reads are waiting, want the 3 whose results fit into 64 MiB", got)
		}
	})
}

// Clients wait for as long as a replica is UNAVAILABLE, and a batch stays recent for as long as its cluster is idle.
func TestAProofOfARecentBatchThatHasLeftTheHistoryIsRefusedForGood(t *testing.T) {
	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		in := p.signed("alice", 0, nil)
		if _, err := pbftv1.NewClientServiceClient(p.rpc("alice")).Submit(t.Context(), in); err != nil {
			t.Fatal(err)
		}

		cluster := pbftv1.NewClusterServiceClient(p.rpc("alice"))
		question := api.ReceiptQuestion(in, "alice", in.GetNumber())
		_, err := cluster.Prove(t.Context(), question)
		wantCode(t, err, codes.Unimplemented, "the fake backend") // While the batch is kept, the failure is passed on.

		p.locked(func() { p.noReceipt = status.Error(codes.OutOfRange, "the batch is gone") })
		_, err = cluster.Prove(t.Context(), question)
		wantCode(t, err, codes.OutOfRange, "the batch is gone")
	})
}

func TestAFailedProofOfAnOldBatchCountsOnceAgainstTheRateOfReceipts(t *testing.T) {
	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		in := p.signed("alice", 0, nil)
		if _, err := pbftv1.NewClientServiceClient(p.rpc("alice")).Submit(t.Context(), in); err != nil {
			t.Fatal(err)
		}
		p.locked(func() { p.next += recentBatches })

		cluster, began := pbftv1.NewClusterServiceClient(p.rpc("alice")), time.Now()
		for range 3 * maxReceipts {
			_, err := cluster.Prove(t.Context(), api.ReceiptQuestion(in, "alice", in.GetNumber()))
			wantCode(t, err, codes.Unimplemented, "the fake backend")
		}
		if took := time.Since(began).Round(time.Second); took != 2*time.Second {
			t.Errorf("%d calls took %v, want 2s", 3*maxReceipts, took)
		}
	})
}
