//go:build !quick

package integration_test

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestARetryThatDidNotHelpStretchesTheTimeout(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c, k := startRoomy(t)
		c.do(func() {
			for _, f := range c.replicas[1:] {
				f.ignore = true
			}
		})
		testport.Shape(t, c.replicas[0].addr, testport.Link{Delay: 1500 * time.Millisecond})

		for i, want := range []bool{true, false, false} {
			if retried := c.goesToAll(k); retried != want {
				t.Errorf("request %d went to all replicas: %t, want %t", i, retried, want)
			}
		}
	})
}
