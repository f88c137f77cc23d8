package pbftclient

import (
	"context"
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestOneStreamIsRarelyCheckedUntilSomethingIsDue(t *testing.T) {
	start := func(ctx context.Context, s *Session) { s.Start(ctx, &Call{Done: func(*Call) {}}) }
	for name, c := range map[string]struct {
		event func(*Session)
		due   bool
	}{
		"a call without a deadline": {func(s *Session) { start(context.WithoutCancel(t.Context()), s) }, false},
		"a cancellable context":     {func(s *Session) { start(t.Context(), s) }, true},
		"a fault":                   {func(s *Session) { s.c.useAllStreams("a test") }, true},
		"a refusal": {func(s *Session) {
			x := wire.Refusal{First: 1, Last: 1, Reason: pbftv1.RefusalReason_REFUSAL_REASON_CLIENT_QUOTA, RetryAfter: time.Hour}
			s.c.launched(s.out.at(1), 0, 0)
			s.onRefusal(s.c.conns[0], &x, nil)
		}, true},
	} {
		k, s := settled(t, 4)
		k.began, k.o.Retry, k.retryLoop.hurried, s.drawn, s.next = time.Now(), time.Hour, make(chan struct{}, 1), true, 1
		k.members, k.streams = []int{0, 1, 2, 3}, streams{phase: vouched, through: k.conns[0]}
		s.testCall(t, 1)
		if _, next := k.checkDeadlines(); next != longCheckInterval {
			t.Fatalf("the next check is in %v, want %v", next, longCheckInterval)
		}
		c.event(s)
		woken := len(k.retryLoop.hurried) > 0
		if _, next := k.checkDeadlines(); woken != c.due || (next == checkInterval) != c.due {
			t.Errorf("%s: woken is %v and the next check is in %v; want an early check only if something is due",
				name, woken, next)
		}
	}
}
