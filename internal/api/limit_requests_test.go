package api

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestTheTotalSizeOfBodiesIsBounded(t *testing.T) {
	p := start(t, Options{})
	p.bodies.Store(maxBodies)
	a := p.send(t, "POST", "/request", `{"id":[1,2],"data":"x"}`)
	if a.status != 429 || a.header.Get("Retry-After") != "1" {
		t.Errorf("got %d %v %s, want 429 with Retry-After: 1", a.status, a.header, a.body)
	}
	p.bodies.Store(0)
	if a := p.send(t, "POST", "/request", `{"id":[1,2],"data":"x"}`); a.status != 200 {
		t.Errorf("after the memory was freed: got %d %s, want 200", a.status, a.body)
	}
}

// Slow uploads of large bodies must not use up the whole budget.
func TestLargeBodiesLeaveRoomForSmallOnes(t *testing.T) {
	p := start(t, Options{})
	p.bodies.Store(maxBodies - 1<<20)
	for _, c := range []struct{ size, status int }{{700 << 10, 429}, {400 << 10, 200}, {1, 200}} {
		body := `{"id":[1,2],"data":"x"}` + strings.Repeat(" ", c.size)
		if a := p.send(t, "POST", "/request", body); a.status != c.status {
			t.Errorf("body of %d bytes: got %d %s, want 429 only if it takes more than half of the free space",
				len(body), a.status, a.body)
		}
	}
}

func TestStalledUploadsGiveWayToASignedRequest(t *testing.T) {
	p := start(t, Options{Gate: fakeGate{}})
	stalled, err := net.Dial("tcp", p.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = stalled.Close() }()
	const size = 100 << 10
	fmt.Fprintf(stalled, "POST /v1/submit HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s",
		size+1, make([]byte, size))
	testport.Until(t, "the server has read the stalled upload", func() bool { return p.lobby.size() >= size })
	elsewhere := &Load{s: p.Server, abort: func() { t.Error("the request of an address that holds less was evicted") }}
	p.lobby.mu.Lock()
	p.lobby.bytes += p.LobbyBytes() - size - 2*smallBody
	p.lobby.mu.Unlock()
	if err := elsewhere.Add(2 * smallBody); err != nil {
		t.Fatal(err)
	}

	signed := `{"client":"alice","op":"` + strings.Repeat("A", size/2) + `"}`
	if got := p.send(t, "POST", "/v1/submit", signed); got.status != http.StatusOK {
		t.Errorf("the signed request: got %d %.200s, want 200", got.status, got.body)
	}
	if answer, _ := io.ReadAll(stalled); !bytes.Contains(answer, []byte(" 429 ")) {
		t.Errorf("the stalled upload: got %s, want 429", answer)
	}
}

func TestCompressedCallsCountAsBodies(t *testing.T) {
	p := start(t, Options{})
	p.bodies.Store(maxBodies)
	_, err := pbftv1.NewClientServiceClient(p.conn).Submit(t.Context(), &pbftv1.SubmitRequest{Client: "z"},
		grpc.UseCompressor("gzip"))
	if status.Code(err) != codes.ResourceExhausted {
		t.Errorf("beyond the limit on bodies: got %v, want ResourceExhausted", err)
	}
}

func TestAClientMayHoldNoMoreThanRemainsFree(t *testing.T) {
	const half = 128 << 20
	p := start(t, Options{Gate: fakeGate{}})
	as := func(name string) context.Context {
		return metadata.AppendToOutgoingContext(t.Context(), "authorization", name)
	}

	alice := p.AccountOf("alice")
	for want, c := range map[string]struct {
		all, own *atomic.Int64
		use      func(context.Context) error
	}{
		"large requests": {&p.bodies, &alice.bodies, func(ctx context.Context) error {
			_, err := pbftv1.NewClientServiceClient(p.conn).Submit(ctx, &pbftv1.SubmitRequest{Client: "c"})
			return err
		}},
		"slow followers": {&p.following.bytes, &alice.pages, func(ctx context.Context) error {
			stream, err := pbftv1.NewFollowServiceClient(p.conn).Follow(ctx, wire.FollowRequest(feed.Log, feed.First, 1))
			if err == nil {
				_, err = stream.Recv()
			}
			return err
		}},
	} {
		c.all.Add(half)
		c.own.Add(half)
		if err := c.use(as("alice")); status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), want) {
			t.Errorf("alice got %v, want ResourceExhausted with %q", err, want)
		}
		if err := c.use(as("bob")); err != nil {
			t.Errorf("%s: bob got %v", want, err)
		}
		c.all.Add(-half)
		c.own.Add(-half)
	}
}
func TestMoreScrapesThanAllowedAreRefused(t *testing.T) {
	p := start(t, Options{})
	p.scrapes.Store(maxScrapes)
	a := p.send(t, http.MethodGet, "/metrics", "")
	if a.status != 429 || a.header.Get("Retry-After") == "" || !strings.Contains(a.body, "RESOURCE_EXHAUSTED") {
		t.Errorf("got %d %v %s, want 429 with Retry-After", a.status, a.header, a.body)
	}
	p.scrapes.Store(0)
	if a := p.send(t, http.MethodGet, "/metrics", ""); a.status != 200 {
		t.Errorf("after the other scrapes have ended: got %d %s, want 200", a.status, a.body)
	}
}
