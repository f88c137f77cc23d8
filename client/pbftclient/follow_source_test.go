package pbftclient

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/wire"
)

func TestAnOversizedPageIsReadOnlyIfThereIsNoQuorumWithoutIt(t *testing.T) {
	c, _ := readingClient(t)
	from := feed.Position{Batch: 1}
	page := wire.FollowResponse(&feed.Page{
		From: from, Next: feed.Position{Batch: 2},
		Entries: []feed.Entry{{Position: from, Op: make([]byte, c.limits.operation+pageSlack)}},
	})

	respond := func(_ any, s grpc.ServerStream) error { return s.SendMsg(page) }
	server := grpc.NewServer(grpc.UnknownServiceHandler(respond))
	listener := testport.Listen(t)
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()

	link, err := c.dialer().Dial(membership.Endpoint{Addrs: []string{listener.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = link.Close() }()

	for i, step := range []struct {
		replica int
		taken   bool
	}{{replica: liar}, {replica: liar}, {replica: 1}, {replica: 1, taken: true}} {
		c.conns[step.replica].grpc = link
		taken := false
		take := func(feed.Page) bool {
			taken = true
			return false
		}

		err := feedSource{c}.Stream(context.Background(), feed.Members{}, step.replica, feed.Selection{}, from, take)
		if taken != step.taken {
			t.Errorf("step %d: the page of replica %d was taken: %t (%v), want %t", i, step.replica, taken, err, step.taken)
		}
	}
}
