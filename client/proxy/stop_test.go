//go:build !quick

package proxy

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// running is a proxy that is ready, in front of four replicas with keys.
type running struct {
	*replicatest.Cluster
	addr  string
	conn  *grpc.ClientConn
	route testport.Route // route leads from the proxy to the replicas.
	stop  func()         // stop tells the proxy to stop, and does not wait.
}

// connect returns a proxy's client.
func connect(t *testing.T, o pbftclient.Options, name string) *pbftclient.Client {
	o.ClientID = name
	Configure(&o)
	client, err := pbftclient.New(o)
	check(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// routedClient grants the name web, and returns a client for it that can be cut off from the replicas.
func routedClient(t *testing.T, c *replicatest.Cluster) (*pbftclient.Client, testport.Route) {
	o := grantWeb(t, c)
	route := testport.NewRoute(t, o.Replicas...)
	o.Replicas = route.Addrs()
	return connect(t, o, "web"), route
}

func grantWeb(t *testing.T, c *replicatest.Cluster) pbftclient.Options {
	public, key, _ := ed25519.GenerateKey(nil)
	grant := pbftclient.Grant{
		Name: "web", Key: [32]byte(public), IDs: 16, Rights: pbftclient.RightSubmit | pbftclient.RightRead,
	}
	if _, err := c.AdminClient().Grant(t.Context(), grant); err != nil {
		t.Fatal(err)
	}

	o := pbftclient.FromConfig(c.Config)
	o.Key = key
	return o
}

func withProxy(t *testing.T, test func(*testing.T, *running)) { runProxy(t, setUp{}, test) }

// withRoutedProxy is like withProxy, for a proxy that the test can cut off from the replicas.
func withRoutedProxy(t *testing.T, test func(*testing.T, *running)) {
	runProxy(t, setUp{routed: true}, test)
}

func dial(t *testing.T, addr string) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithContextDialer(testport.Dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(t, err)
	return conn
}

// A setUp says how a proxy differs from the usual one.
type setUp struct {
	settings string // settings holds further lines of the configuration.
	version  string // version is that of the rules.
	routed   bool
	connect  func(*testing.T, *replicatest.Cluster, *Options) // connect sets Options.Client.
	adjust   func(*testing.T, *Options)
}

func runProxy(t *testing.T, with setUp, test func(*testing.T, *running)) {
	testport.Simulate(t, func(t *testing.T) {
		version := cmp.Or(with.version, "7")
		c := replicatest.StartSigned(t, 4, "view_change_timeout: 4\nrules_version: "+version+"\n"+with.settings)

		o := Options{Name: "web", Config: c.Config, Logger: slog.New(slog.DiscardHandler), StopDelay: door.StopDelay}
		var route testport.Route
		switch {
		case with.routed:
			o.Client, route = routedClient(t, c)
		case with.connect != nil:
			with.connect(t, c, &o)
		default:
			o.Client = connect(t, grantWeb(t, c), "web")
		}
		if with.adjust != nil {
			with.adjust(t, &o)
		}

		ln := testport.Listen(t)
		conn := dial(t, ln.Addr().String())
		defer conn.Close()

		ctx, stop := context.WithCancel(t.Context())
		var serving sync.WaitGroup
		defer serving.Wait()
		defer stop()
		serving.Go(func() {
			if err := Serve(ctx, ln, o); err != nil {
				t.Errorf("the proxy ended with: %v", err)
			}
		})

		time.Sleep(connectTime)
		test(t, &running{Cluster: c, addr: ln.Addr().String(), conn: conn, route: route, stop: stop})
	})
}

// want makes a JSON call, and checks that the status and the body contain the given texts.
func (r *running) want(t *testing.T, method, path, body string, texts ...string) {
	t.Helper()
	request, _ := http.NewRequest(method, "http://"+r.addr+path, strings.NewReader(body))
	client := http.Client{Transport: testport.Transport(), Timeout: time.Minute}
	response, err := client.Do(request)
	if err != nil {
		t.Error(err)
		return
	}
	defer response.Body.Close()

	answer, _ := io.ReadAll(response.Body)
	got := response.Status + " " + string(answer)
	for _, text := range texts {
		if !strings.Contains(got, text) {
			t.Errorf("%s: got %s, want %s", path, got, text)
		}
	}
}

func TestAStoppingProxyIsNotReadyButFinishesItsCalls(t *testing.T) {
	withProxy(t, func(t *testing.T, r *running) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		r.want(t, "POST", "/request", `{"data":"first"}`, "200 OK")
		if _, err := healthv1.NewHealthClient(r.conn).Watch(ctx, &healthv1.HealthCheckRequest{}); err != nil {
			t.Fatal(err)
		}

		testport.Spread(t, r.Config.Nodes, 700*time.Millisecond) // A write now outlasts the first two steps of a stop.
		var callers sync.WaitGroup

		r.stop()
		time.Sleep(door.StopDelay / 2)

		r.want(t, "GET", "/readyz", "", "503", "stopping")
		callers.Go(func() { r.want(t, "POST", "/request", `{"data":"a"}`, "200 OK") })
		callers.Go(func() { r.want(t, "GET", "/v1/follow/log", "", "UNAVAILABLE", "stopping") })
		callers.Go(func() {
			if _, err := pbftv1.NewClientServiceClient(r.conn).Submit(ctx, &pbftv1.SubmitRequest{Client: "7"}); err != nil {
				t.Errorf("a unary call: %v", err)
			}
		})
		callers.Wait()
	})
}

func TestAProxyThatGivesUpACallStillSaysHowToRetryIt(t *testing.T) {
	withProxy(t, func(t *testing.T, r *running) {
		r.want(t, "POST", "/request", `{"data":"a"}`, "200 OK")
		r.StopReplica(2)
		r.StopReplica(3)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		time.AfterFunc(time.Second, r.stop)
		_, err := pbftv1.NewClientServiceClient(r.conn).Submit(ctx, &pbftv1.SubmitRequest{Client: "7"})
		if !strings.Contains(fmt.Sprint(err), "stopping, so the outcome is unknown") {
			t.Errorf("got %v, want the proxy's own error", err)
		}
	})
}

func TestTheFeedOfAProxyThatHasLostTheClusterEnds(t *testing.T) {
	withProxy(t, func(t *testing.T, r *running) {
		r.want(t, "POST", "/request", `{"data":"a"}`, "200 OK")
		r.StopReplica(2)
		r.StopReplica(3)
		time.Sleep(time.Minute)
		r.want(t, "GET", "/v1/follow/log", "", `"op":"a"`, `{"error":{"code":"UNAVAILABLE"`, "follow again")
	})
}
