//go:build !quick

package ui

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/cli/demofault"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestThePageSaysThatRequestsKeepWaiting(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		id := demofault.ClusterID("secret")
		settings := fmt.Sprintf("view_change_timeout: 2\nclient_retry: 3\ncluster_id: %x\n", id[:])
		c := replicatest.StartSigned(t, 4, settings)
		l := newLab(t, c, nil)

		// In a crowd, no client shows its requests to a backup, so the liar stays in office.
		var crowd sync.WaitGroup
		defer crowd.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for i := range 20 {
			client := c.Client(fmt.Sprint("crowd", i))
			crowd.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(time.Second) {
					_, _ = client.Submit(ctx, []byte("write"))
				}
			})
		}
		time.Sleep(5 * time.Second)
		l.await("All 4 replicas are working")

		order := func(lie string) { demofault.Obey(strings.NewReader("secret " + lie + "\n")) }
		order(demofault.Hold)
		defer order(demofault.None)
		time.Sleep(30 * time.Second)
		o := l.await("requests keep waiting")
		if len(o.Problems) != 1 || !strings.Contains(o.Problems[0].Text, `"pbft --key replica.pem accuse 0"`) {
			t.Errorf("the problems are %q, want one that names the remedy", o.Problems)
		}

		order(demofault.None)
		time.Sleep(25 * time.Second)
		l.await("All 4 replicas are working")
	})
}
