package pbftclient

import (
	"context"
	"errors"
	"testing"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// linkSending returns a link to a replica that answers every call with the given page.
func linkSending(t *testing.T, c *Client, page any) *membership.Link {
	t.Helper()
	respond := func(_ any, s grpc.ServerStream) error { return s.SendMsg(page) }
	server := grpc.NewServer(grpc.UnknownServiceHandler(respond))
	listener := testport.Listen(t)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)

	link, err := c.dialer().Dial(membership.Endpoint{Addrs: []string{listener.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = link.Close() })
	return link
}

// The page must not reach the merger, which would outvote its sender.
func TestAReplicaThatIgnoresThePrefixIsTooOld(t *testing.T) {
	c, _ := readingClient(t)
	from := feed.Position{Batch: 1}
	c.conns[1].grpc = linkSending(t, c, wire.FollowResponse(&feed.Page{
		From: from, Next: feed.Position{Batch: 2}, Entries: []feed.Entry{{Position: from, Topic: "other"}},
	}))

	take := func(feed.Page) bool {
		t.Error("the page was taken")
		return false
	}
	wanted := feed.Selection{Kind: feed.Events, Prefix: "topic"}
	err := feedSource{c}.Stream(t.Context(), feed.Members{}, 1, wanted, from, take)
	if !errors.Is(err, membership.ErrTooOld) {
		t.Errorf("got %v, want ErrTooOld", err)
	}
}

func TestAnOversizedPageIsReadOnlyIfThereIsNoQuorumWithoutIt(t *testing.T) {
	c, _ := readingClient(t)
	from := feed.Position{Batch: 1}
	page := wire.FollowResponse(&feed.Page{
		From: from, Next: feed.Position{Batch: 2},
		Entries: []feed.Entry{{Position: from, Op: make([]byte, c.limits.operation+pageSlack)}},
	})

	link := linkSending(t, c, page)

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
