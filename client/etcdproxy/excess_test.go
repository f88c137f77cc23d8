//go:build !quick

package etcdproxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// sendRaw sends text on a new connection.
func (r *running) sendRaw(text string) net.Conn {
	c := must(testport.Dial(r.t.Context(), r.addr))(r.t)
	r.t.Cleanup(func() { c.Close() })
	must(io.WriteString(c, text))(r.t)
	return c
}

func TestLargeHeadersLargeBodiesAndRepliesAreRefused(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p := l.start()
		p.want(http.StatusRequestHeaderFieldsTooLarge, "", "/livez", "", "X", strings.Repeat("x", 21<<10))
		p.want(http.StatusBadRequest, "too large", "/v3/kv/put", strings.Repeat(" ", 4<<20+1))
		p.want(http.StatusForbidden, "reply", "/v3/lease/grant", `{"TTL":60}`, "User-Agent", "pbft")
		p.get("k") // The connection has now learnt the limit.
		long := metadata.AppendToOutgoingContext(t.Context(), "x", strings.Repeat("x", 16<<10))
		wantError(t, errorOf(p.Range(long, &pb.RangeRequest{Key: []byte("k")})), codes.Internal, "16384 bytes")
	})
}

func TestARequestMustArriveInTime(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p, began := l.start(), time.Now()
		message := testport.NewRawGRPC(p.sendRaw(""))
		message.Begin(pb.KV_Put_FullMethodName, 100<<10)
		body := p.sendRaw("POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n{")
		if answer := string(must(io.ReadAll(body))(t)); !strings.Contains(answer, "within 30s") {
			t.Errorf("an unfinished body got %q, want the time limit", answer)
		}
		testport.Until(t, "the connection with an unfinished message is closed", func() bool { return !message.IsOpen() })
		if took := time.Since(began).Round(time.Second); took != time.Minute {
			t.Errorf("the connection was closed after %v, want 1m0s", took)
		}
	})
}

// Each request ends in garbage, so a proxy that decoded it first would report that instead.
func TestLongListsAreRefusedBeforeTheyAreDecoded(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p := l.start()
		p.want(http.StatusBadRequest, "too many operations", "/v3/kv/txn", `{"compare":[`+strings.Repeat("{},", 1e6)+"?")
		wide := new(pb.TxnRequest)
		for range 3 {
			inner := txnOp(wide)
			wide = new(pb.TxnRequest)
			for range 40 {
				wide.Success = append(wide.Success, inner)
			}
		}
		for want, encoded := range map[string]string{
			"too many operations": strings.Repeat("\x0a\x00", 1000),
			"16 levels":           string(must(proto.Marshal(wide))(t)),
		} {
			err := p.conn.Invoke(t.Context(), pb.KV_Txn_FullMethodName, &wire.Raw{Data: []byte(encoded + "\xff")},
				new(wire.Raw), grpc.ForceCodecV2(wire.Codec()))
			wantError(t, err, codes.InvalidArgument, want)
		}
	})
}

func TestCallsInProgressAreLimitedInNumberAndSize(t *testing.T) {
	longtest.Slow(t)
	for padding, most := range map[int]int{0: 16_384, 1 << 20: 257} { // The first 4 KiB of each request are free.
		withoutKeys(t, func(t *testing.T, l *lab) {
			p, q := l.start(), &pb.PutRequest{Key: []byte("k")}
			q.ProtoReflect().SetUnknown(protowire.AppendBytes(protowire.AppendTag(nil, 99, protowire.BytesType),
				make([]byte, max(padding-64, 0))))
			l.Stop()
			ended := make(chan error, most+1)
			for range most + 1 {
				go func() { ended <- errorOf(p.Put(t.Context(), q)) }()
			}
			wantError(t, <-ended, codes.ResourceExhausted, "too many requests")
			time.Sleep(time.Second)
			if len(ended) > 0 {
				t.Errorf("only %d calls with %d bytes are in progress, want %d", most-len(ended), padding, most)
			}
		})
	}
}

func TestTheConnectionThatHasBeenIdleLongestMakesRoom(t *testing.T) {
	longtest.Slow(t)
	withoutKeys(t, func(t *testing.T, l *lab) {
		const request = "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n"
		p := l.start()
		var closed atomic.Int32
		for i := range 8192 + 8 {
			c := p.sendRaw(request)
			go func() {
				_, _ = io.Copy(io.Discard, c)
				closed.Add(1)
			}()
			if i%500 == 0 { // New connections have a lower limit.
				time.Sleep(10 * time.Millisecond)
			}
		}
		time.Sleep(time.Second)
		if closed.Load() != 8 {
			t.Errorf("%d connections were closed, want 8", closed.Load())
		}
	})
}

func TestAStreamWithManyUnansweredKeepAlivesIsNotRead(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		const most = 30_000 // Flow control lets about 20,000 through.
		stream := must(l.start().LeaseKeepAlive(t.Context()))(t)
		l.Stop()
		var sent atomic.Int32
		go func() {
			for sent.Load() < most && stream.Send(&pb.LeaseKeepAliveRequest{ID: -1}) == nil {
				sent.Add(1)
			}
		}()
		time.Sleep(time.Second)
		if sent.Load() < 1024 || sent.Load() == most {
			t.Errorf("%d keep-alives were sent, want the proxy to stop reading after 1024", sent.Load())
		}
	})
}

func TestAFifthSnapshotIsRefused(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p := l.start()
		p.put("k", strings.Repeat("v", 1<<20)) // This is more than gRPC buffers.
		begin := func() error {
			return errorOf(must(pb.NewMaintenanceClient(p.conn).Snapshot(t.Context(), new(pb.SnapshotRequest)))(t).Recv())
		}
		for range 4 {
			must(0, begin())(t)
		}
		wantError(t, begin(), codes.ResourceExhausted, "too many requests")
	})
}

// endlessElection announces new leaders until its stream is cancelled, or for a minute.
type endlessElection struct{ v3electionpb.ElectionServer }

func (endlessElection) Observe(_ *v3electionpb.LeaderRequest, s v3electionpb.Election_ObserveServer) error {
	for began := time.Now(); s.Context().Err() == nil && time.Since(began) < time.Minute; {
		_ = s.Send(nil)
	}
	return s.Context().Err()
}

type slowStream struct{ slowReader }

func (slowStream) Context() context.Context { return context.Background() }

func TestObserveEndsOnceItsCallerIsFiveSecondsBehind(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		began := time.Now()
		err := elections{endlessElection{}}.Observe(nil, slowStream{})
		if took := time.Since(began); err == nil || took < 5*time.Second || took > 6*time.Second {
			t.Errorf("the stream ended with %v after %v, want a cancellation after 5s", err, took)
		}
	})
}

func TestAResponseThatExceedsTheMemoryForPagesFails(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		writer := l.start()
		for i := range 4 {
			writer.put(fmt.Sprint("k", i), strings.Repeat("v", 600<<10))
		}
		s := l.store()
		s.extended.Store(false)
		p := newProxy(t.Context(), s, nil, Options{Config: l.Config})
		all := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
		must(p.Range(t.Context(), all))(t)
		if !p.joined.take(maxJoinedBytes - 1<<20) {
			t.Fatal("a response that has been returned is still counted")
		}
		wantError(t, errorOf(p.Range(t.Context(), all)), codes.ResourceExhausted, "would exceed 2 GiB")
	})
}

func TestALaneFollowsTheSpeedOfTheUplink(t *testing.T) {
	const size, latency = 8 << 10, 10 * time.Millisecond
	l := newLane(time.Second)
	fill := func() (load int) {
		for next, _ := l.take(size, true); next > 0; next, _ = l.take(size, true) {
			load = next
		}
		return load
	}
	l.take(size, true)
	l.leave(size, size, latency, true, false)
	load := fill()
	if load != 64<<10 {
		t.Errorf("a new lane has room for %d bytes, want 64 KiB", load)
	}
	for _, rate := range []int{1 << 20, 256 << 10} {
		for range 20 {
			l.leave(load, load, latency+time.Duration(load)*time.Second/time.Duration(rate), true, false)
			load = fill()
		}
		if want := rate / 2; load < want*3/4 || load > want*5/4 {
			t.Errorf("at %d bytes per second, %d bytes are in flight, want about %d", rate, load, want)
		}
	}
}
