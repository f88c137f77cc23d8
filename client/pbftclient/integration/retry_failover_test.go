//go:build !quick

package integration_test

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// A frozen primary keeps its connections, so only the other replicas' new view shows that a request is lost.
func TestRequestsFollowANewPrimaryWithoutWaitingForTheirRetry(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c, k := startRoomy(t)
		c.do(func() { c.replicas[0].ignore = true })
		wait := flood(t, k, 5, 10)
		time.Sleep(100 * time.Millisecond)

		c.do(func() {
			c.info.View++
			info := c.info
			info.Normal = true
			for _, r := range c.replicas[1:] {
				for s := range r.streams {
					s.send(&wire.SessionResponse{Info: &info})
				}
			}
		})
		if took := timed(wait); took > 100*time.Millisecond {
			t.Errorf("the requests waited for %v in the new view, want at most 100ms", took)
		}
	})
}
