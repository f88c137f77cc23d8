//go:build !quick

package proxy

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

const lostCluster = "this proxy has lost the cluster: 4 of 4 replicas have timed out"

func TestACutOffProxyEndsItsCallsAndFeedsWithoutDenyingAWrite(t *testing.T) {
	withRoutedProxy(t, func(t *testing.T, r *running) {
		r.want(t, "POST", "/request", `{"data":"a"}`, "200 OK")
		feed, err := pbftv1.NewFollowServiceClient(r.conn).Follow(t.Context(), &pbftv1.FollowRequest{})
		if err != nil {
			t.Fatal(err)
		}

		var callers sync.WaitGroup
		callers.Go(func() { r.want(t, "GET", "/v1/follow/log", "", `"op":"a"`, `"code":"UNAVAILABLE"`, lostCluster) })
		time.Sleep(time.Second)
		r.route.Each((*testport.Forwarder).Drop)
		began := time.Now()

		callers.Go(func() { r.want(t, "POST", "/request", `{"data":"b"}`, "424", lostCluster, "unknown", `"retry"`) })
		callers.Go(func() { r.want(t, "POST", "/v1/read", `{}`, "504") })
		callers.Go(func() {
			_, err := pbftv1.NewClientServiceClient(r.conn).Submit(t.Context(), &pbftv1.SubmitRequest{Client: "7"})
			if status.Code(err) != codes.DeadlineExceeded || !strings.Contains(err.Error(), "the outcome is unknown") {
				t.Errorf("a write in progress got %v, want an unknown outcome", err)
			}
		})
		for err == nil {
			_, err = feed.Recv()
		}
		if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), lostCluster) {
			t.Errorf("a feed ended with %v", err)
		}

		callers.Wait()
		if took := time.Since(began); took > r.Config.ViewChangeTimeout+time.Second {
			t.Errorf("the calls ended after %v", took)
		}
		r.want(t, "POST", "/request", `{"data":"d"}`, "503", lostCluster)
		r.want(t, "GET", "/v1/follow/log", "", "503", lostCluster)
		r.want(t, "GET", "/readyz", "", "503", lostCluster)
		r.want(t, "GET", "/metrics", "", "pbft_proxy_ready 0")

		r.route.Each((*testport.Forwarder).Mend)
		time.Sleep(3 * time.Second)
		r.want(t, "POST", "/request", `{"data":"e"}`, "200 OK")
	})
}

func TestACutOffProxyKeepsNoConnectionButDoesNotHurry(t *testing.T) {
	withRoutedProxy(t, func(t *testing.T, r *running) {
		connections := func(d time.Duration) int {
			before := testport.TrafficOf(t, r.addr).Connections
			for range d / (100 * time.Millisecond) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
				_, _ = pbftv1.NewAdminServiceClient(r.conn).GetStatus(ctx, &pbftv1.GetStatusRequest{})
				cancel()
				time.Sleep(100 * time.Millisecond)
			}
			return testport.TrafficOf(t, r.addr).Connections - before
		}
		connections(time.Second)

		r.route[0].Drop()
		r.StopReplica(0)
		r.want(t, "POST", "/request", `{"data":"a"}`, "200 OK")
		if n := connections(10 * time.Second); n != 0 {
			t.Errorf("a client connected %d times because the primary had failed", n)
		}

		r.route.Each((*testport.Forwarder).Reset)
		if n := connections(time.Minute); n < 10 || n > 18 {
			t.Errorf("a client connected %d times in the first minute of an outage, want 10 to 18", n)
		}

		transport := testport.Transport()
		transport.DisableKeepAlives = false
		response, err := (&http.Client{Transport: transport}).Get("http://" + r.addr + "/healthz")
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if !response.Close {
			t.Error("an HTTP connection stays open")
		}
	})
}
