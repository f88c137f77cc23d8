package gateway

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/wire"
)

// Follow sends one operation of the largest size that the configuration allows.
func (f *fake) Follow(ctx context.Context, _ feed.Kind, from feed.Position, send func(*feed.Page) error) error {
	entry := feed.Entry{Position: from, Client: "c", Op: make([]byte, f.server.MaxOperationBytes())}
	if err := send(&feed.Page{From: from, Next: from.Next(), Entries: []feed.Entry{entry}}); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

func TestAFollowerGetsPastTheLargestOperation(t *testing.T) {
	p := start(t, func(c *config.Config) { c.MaxBatchBytes = outboxBytes + 2*responseBytes })
	stream, err := pbftv1.NewFollowServiceClient(p.dial(t)).Follow(t.Context(),
		wire.FollowRequest(feed.Log, feed.First, 1), grpc.MaxCallRecvMsgSize(wire.MaxPageMessage))
	if err != nil {
		t.Fatal(err)
	}
	if page, err := stream.Recv(); err != nil || len(page.GetEntries()) != 1 {
		t.Errorf("the follower got %d entries, want 1; error: %v", len(page.GetEntries()), err)
	}
}

// An ownedConn records the name under which the connection is counted.
type ownedConn struct {
	net.Conn
	owner string
}

func (c *ownedConn) SetOwner(name string, _ int) { c.owner = name }

// A follower never sends anything, so its connection would be the first that strangers displace.
func TestTheConnectionOfAFollowerWithATokenIsNotAStrangers(t *testing.T) {
	withKeyedPort(t, func(t *testing.T, p *keyedPort) {
		synctest.Wait() // The test calls the handler directly, so it has to wait for Serve to start.
		conn, server := new(ownedConn), p.server.port.Servers(nil).HTTP
		r := httptest.NewRequestWithContext(server.ConnContext(t.Context(), conn), http.MethodHead,
			"https://localhost/v1/follow/log", nil)
		r.Header.Set("Authorization", p.bearer(alicesKey, replicaKey))
		w := httptest.NewRecorder()
		server.Handler.ServeHTTP(w, r)
		if w.Code != http.StatusOK || conn.owner != "alice" {
			t.Errorf("the status is %d and the connection belongs to %q, want 200 and alice", w.Code, conn.owner)
		}
	})
}
