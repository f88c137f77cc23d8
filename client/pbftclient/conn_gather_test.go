package pbftclient

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// withUnanswered runs a test with a client that has sent some requests in one group.
func withUnanswered(t *testing.T, requests int, test func(x *stepCluster)) {
	t.Helper()
	testport.Bubble(t, func(t *testing.T) {
		x := newStepCluster(t, 1)
		x.place(requests)
		x.finishSending()
		test(x)
	})
}

// finishSending lets the client send all that it wants to, and returns the number of requests that the primary gets.
func (x *stepCluster) finishSending() (requests int) {
	before := len(x.replicas[0].unread)
	for i := range x.replicas {
		for x.send(i) {
			continue
		}
	}

	for _, message := range x.replicas[0].unread[before:] {
		for _, group := range message.Groups {
			requests += len(group.Requests)
		}
	}
	return requests
}

// wakesToSend returns how many requests the client sends after an event, given that its sender was asleep.
func (x *stepCluster) wakesToSend(event func()) int {
	wake := x.c.conns[0].wake
	select {
	case <-wake:
	default:
	}

	event()
	synctest.Wait()
	if len(wake) == 0 {
		return 0
	}
	return x.finishSending()
}

func TestOneOrTwoCallersNeverWait(t *testing.T) {
	for unanswered := range 2 {
		withUnanswered(t, unanswered, func(x *stepCluster) {
			if sent := x.wakesToSend(func() { x.place(1) }); sent != 1 {
				x.Errorf("with %d requests unanswered, the next one was held back", unanswered)
			}
		})
	}
}

func TestWritesGatherWhileMoreAreUnanswered(t *testing.T) {
	start := func(ctx context.Context, x *stepCluster, op string) {
		x.s.order(ctx, new(x.placed+1), []*Call{{Op: []byte(op), Done: func(*Call) {}}})
	}
	renew := func(x *stepCluster) { start(privateapi.AsRenewal(x.Context()), x, "renew") }
	keepAlive := func(x *stepCluster) { start(privateapi.AsKeepAlive(x.Context()), x, "keep alive") }
	fill := func(x *stepCluster) { start(x.Context(), x, strings.Repeat("x", maxFrame)) }
	answer := func(x *stepCluster) {
		for i := range x.replicas {
			for x.read(i) || x.execute(i) || x.hear(i) {
				continue
			}
		}
	}
	refusal := wire.Refusal{First: 1, Last: 1, Reason: pbftv1.RefusalReason_REFUSAL_REASON_WINDOW}

	for name, test := range map[string]struct {
		event func(x *stepCluster)
		want  int
	}{
		"one too few join":        {want: 0, event: func(x *stepCluster) { x.place(6) }},
		"as many join":            {want: 10, event: func(x *stepCluster) { x.place(7) }},
		"the others are answered": {want: 3, event: answer},
		"nothing is answered":     {want: 3, event: func(*stepCluster) { time.Sleep(maxGathering) }},
		"a lock is renewed":       {want: 4, event: renew},
		"a lease is kept alive":   {want: 4, event: keepAlive},
		"they fill a message":     {want: 4, event: fill},
		"another is refused":      {want: 4, event: func(x *stepCluster) { x.s.onRefusal(x.c.conns[0], &refusal, nil) }},
	} {
		withUnanswered(t, 10, func(x *stepCluster) {
			x.place(3)
			if sent := x.finishSending(); sent != 0 {
				x.Fatalf("%d requests were sent while ten were unanswered, want them to gather", sent)
			}
			if sent := x.wakesToSend(func() { test.event(x) }); sent != test.want {
				x.Errorf("%s: %d requests were sent, want %d", name, sent, test.want)
			}
		})
	}
}

func TestWritesDoNotGatherAtADistance(t *testing.T) {
	withUnanswered(t, 10, func(x *stepCluster) {
		for _, k := range x.c.conns[1:] { // The client is at the primary's site.
			k.trips.add(100 * time.Millisecond)
		}
		if sent := x.wakesToSend(func() { x.place(1) }); sent != 1 {
			x.Error("a request was held back")
		}
	})
}
