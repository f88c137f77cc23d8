//go:build !quick

package integration_test

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/proxy"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestANewPrimaryMakesAProxyOpenAndFetchNothing(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := &crowd{t: t, Cluster: replicatest.StartSigned(t, 4, "view_change_timeout: 2")}
		c.fronts = startKeyedFronts(t, c.Cluster)
		client := dialKeyedFronts(t, c.Cluster, c.fronts, "admin", pbftclient.AllStreams, proxy.Configure)
		stub := serveProxy(t, c.Cluster, client)

		submit := func() {
			_, err := stub.Submit(deadline(t), &pbftv1.SubmitRequest{Op: []byte("x")})
			check(t, err)
			time.Sleep(time.Second)
		}
		submit()
		takeWork(c.fronts)

		c.handOver()
		submit()
		c.kill(1)
		submit()

		// The proxy checks the replicas' health at all times.
		work := takeWork(c.fronts)
		delete(work, "Check")
		if len(work) > 0 {
			t.Errorf("the proxy made the calls %v, want none", work)
		}
	})
}
