//go:build !quick

package etcdproxy

import (
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestAStoppingProxyIsNotReadyButFinishesItsCalls(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p := must(l.tryStart(Options{StopDelay: time.Second}))(t)
		watch := p.watch(t.Context(), &pb.WatchCreateRequest{Key: []byte("other")})

		var stopping sync.WaitGroup
		defer stopping.Wait()
		stopping.Go(p.stop)
		time.Sleep(time.Second / 2)

		transport := testport.Transport()
		transport.DisableKeepAlives = false
		client := http.Client{Transport: transport}
		for path, want := range map[string]int{"/readyz": 503, "/health": 503, "/livez": 200} {
			response := must(client.Get("http://" + p.addr + path))(t)
			response.Body.Close()
			if response.StatusCode != want || !response.Close {
				t.Errorf("%s: got %s and close=%v, want %d and true", path, response.Status, response.Close, want)
			}
		}
		health := must(healthv1.NewHealthClient(p.conn).Check(t.Context(), &healthv1.HealthCheckRequest{}))(t)
		if health.Status != healthv1.HealthCheckResponse_NOT_SERVING {
			t.Errorf("the health service reports %v", health.Status)
		}

		testport.Spread(t, l.Config.Nodes, 400*time.Millisecond)
		p.put("k", "v")
		wantError(t, errorOf(watch.Recv()), codes.Unavailable, "server stopped")
	})
}

func TestAStoppingProxyStillTakesALockThatIsFree(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p := l.start()
		lease := must(p.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 60}))(t)

		testport.Spread(t, l.Config.Nodes, 50*time.Millisecond)
		var stopping sync.WaitGroup
		defer stopping.Wait()
		stopping.Go(func() {
			time.Sleep(10 * time.Millisecond)
			p.stop()
		})

		must(v3lockpb.NewLockClient(p.conn).Lock(t.Context(), &v3lockpb.LockRequest{Name: []byte("l"), Lease: lease.ID}))(t)
	})
}

func TestNginxIsToldNotToBufferAWatch(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		client := http.Client{Transport: testport.Transport()}
		body := strings.NewReader(`{"create_request":{"key":"aw=="}}`)
		response := must(client.Post("http://"+l.start().addr+"/v3/watch", "application/json", body))(t)
		defer response.Body.Close()

		if got := response.Header.Get("X-Accel-Buffering"); got != "no" {
			t.Errorf("X-Accel-Buffering is %q, want no", got)
		}
	})
}
