//go:build !quick

package integration_test

import (
	"log/slog"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/frontend/proxy"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestANewPrimaryMakesAProxyOpenAndFetchNothing(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := &crowd{t: t, Cluster: replicatest.StartSigned(t, 4, "view_change_timeout: 2")}
		c.fronts = startKeyedFronts(t, c.Cluster)
		o := proxy.Options{
			Client: dialKeyedFronts(t, c.Cluster, c.fronts, "admin", pbftclient.AllStreams),
			Name:   "admin", Config: c.Config, Logger: slog.New(slog.DiscardHandler),
		}

		ln := testport.Listen(t)
		ended := make(chan error)
		go func() { ended <- proxy.Serve(t.Context(), ln, o) }()
		t.Cleanup(func() { check(t, <-ended) })

		conn, err := grpc.NewClient("passthrough:///"+ln.Addr().String(), grpc.WithContextDialer(testport.Dial),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		check(t, err)
		defer conn.Close()

		submit := func() {
			_, err := pbftv1.NewClientServiceClient(conn).Submit(deadline(t), &pbftv1.SubmitRequest{Op: []byte("x")})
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
