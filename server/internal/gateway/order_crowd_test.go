package gateway

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestOnlyAFewOfManyLateCallersAskAllReplicasUnlessRepliesAreMissing(t *testing.T) {
	const callers = 100
	for _, c := range []struct {
		replies     func(message.Reply, func(message.Reply))
		after       time.Duration
		least, most int
	}{
		{replies: only(), after: 1500 * time.Millisecond, least: 1, most: 16},
		{replies: only(), after: 4500 * time.Millisecond, least: callers, most: callers + 32},
		{replies: only(0), after: 1500 * time.Millisecond, least: callers, most: callers},
	} {
		testport.Simulate(t, func(t *testing.T) {
			p := start(t, func(c *config.Config) { c.ClientRetry = time.Second })
			p.locked(func() { p.replies = c.replies })

			var wg sync.WaitGroup
			defer wg.Wait()
			for i := range callers {
				body := strings.NewReader(fmt.Sprintf(`{"id":[%d,7],"data":"x"}`, i))
				wg.Go(func() { _, _ = p.try("POST", "/request", body) }) // Every call times out.
			}

			time.Sleep(c.after)
			p.locked(func() {
				if p.relayed < c.least || p.relayed > c.most {
					t.Errorf("after %v, %d requests were relayed to all, want %d to %d", c.after, p.relayed, c.least, c.most)
				}
			})
		})
	}
}
