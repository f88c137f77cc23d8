//go:build linux

package balancers

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

const (
	// leaseTTL is the length that docs/etcd.md recommends.
	leaseTTL = 25 * time.Second
	// tenants is the number of callers of each kind at the proxy that is cut off.
	tenants = 4
	// retryPause is how long etcd's client waits before it reopens its stream of keep-alives.
	retryPause = 500 * time.Millisecond
)

// A stranding is a test in which callers are connected to a proxy that then loses the cluster.
type stranding struct {
	*lab
	route    testport.Route
	callers  sync.WaitGroup
	progress map[string]*atomic.Int64 // progress counts the successes of each caller.
	writes   sync.Map                 // writes holds the result of writing each text.

	calls context.Context // calls ends when the callers must stop.
	end   context.CancelFunc
}

// newStranding leaves only one proxy running, so that all callers connect to it.
func newStranding(l *lab) *stranding {
	s := &stranding{lab: l, progress: map[string]*atomic.Int64{}}
	s.route = testport.NewRoute(l.t, l.Endpoint(0), l.Endpoint(1), l.Endpoint(2), l.Endpoint(3))
	for _, proxy := range l.proxies {
		l.must(proxy.Signal(syscall.SIGTERM))
		l.must(proxy.Wait(l.ctx, patience))
	}
	l.startProxy(0, "-c", "pbft.yaml", "--replicas", strings.Join(s.route.Addrs(), ","))

	s.calls, s.end = context.WithCancel(l.ctx)
	l.t.Cleanup(s.stop)
	return s
}

func (s *stranding) stop() {
	s.end()
	s.callers.Wait()
}

// repeat starts a caller, which calls attempt again whenever that returns. attempt reports each success with done.
func (s *stranding) repeat(name string, attempt func(done func())) {
	count := new(atomic.Int64)
	s.progress[name] = count
	s.callers.Go(func() {
		for s.calls.Err() == nil {
			attempt(func() { count.Add(1) })
			time.Sleep(retryPause)
		}
	})
}

// write starts a caller that writes a new text each time.
func (s *stranding) write(name string, write func(text []byte) error) {
	number := 0
	s.repeat(name, func(done func()) {
		number++
		text := fmt.Sprint(name, "-", number)
		err := write([]byte(text))
		s.writes.Store(text, err)
		if err == nil {
			done()
		}
	})
}

// awaitProgress waits for a success of every caller.
func (s *stranding) awaitProgress() {
	before := map[string]int64{}
	for name, count := range s.progress {
		before[name] = count.Load()
	}

	s.must(s.Await(s.ctx, func() error {
		for name, count := range s.progress {
			if count.Load() == before[name] {
				return fmt.Errorf("the caller %s makes no progress", name)
			}
		}
		return nil
	}))
}

// cutOff starts the second proxy, and drops all traffic of the first. It returns once every caller works again, and
// no sooner than least.
func (s *stranding) cutOff(least time.Duration) {
	s.awaitProgress()
	s.startProxy(1)

	s.route.Each((*testport.Forwarder).Drop)
	began := time.Now()
	time.Sleep(time.Second) // Answers may have been on their way.
	s.awaitProgress()
	s.t.Logf("every caller had succeeded again %.1f s after the cut", time.Since(began).Seconds())

	time.Sleep(least - time.Since(began))
	s.stop()
}

// checkWrites compares the writers' results with how often each text has been written.
func (s *stranding) checkWrites(executed map[string]int) {
	for text, err := range s.writes.Range {
		if n := executed[text.(string)]; n > 1 || (err == nil && n == 0) {
			s.t.Errorf("%s was executed %d times, and its call returned: %v", text, n, err)
		}
	}
}

func TestCallersLeaveAProxyForEtcdThatIsCutOffAndKeepTheirLeases(t *testing.T) {
	behindEach(t, "etcd", func(l *lab) {
		s := newStranding(l)
		for i := range tenants {
			s.holdLease(fmt.Sprint("lease", i))
			s.watch(fmt.Sprint("watch", i))

			kv := pb.NewKVClient(l.dial(etcdPort))
			s.write(fmt.Sprint("grpc", i), func(text []byte) error {
				_, err := kv.Put(s.calls, &pb.PutRequest{Key: text})
				return err
			})
		}
		s.write("json", func(text []byte) error { return l.post(etcdPort, "/v3/kv/put", &pb.PutRequest{Key: text}) })
		s.cutOff(leaseTTL + 2*time.Second)

		// Each of these calls has a new connection, which must not be sent to the first proxy.
		for range 10 {
			l.must(l.post(etcdPort, "/v3/kv/range", &pb.RangeRequest{Key: []byte("a")}))
		}

		second := l.dial(2479)
		leases, err := pb.NewLeaseClient(second).LeaseLeases(l.ctx, &pb.LeaseLeasesRequest{})
		l.must(err)
		if n := len(leases.GetLeases()); n != tenants {
			l.t.Errorf("%d of %d leases are left", n, tenants)
		}
		s.checkWrites(l.versions(pb.NewKVClient(second)))
	})
}

// holdLease starts a caller that renews a lease as etcd's client does.
func (s *stranding) holdLease(name string) {
	leases := pb.NewLeaseClient(s.dial(etcdPort))
	grant := &pb.LeaseGrantRequest{TTL: int64(leaseTTL.Seconds())}

	// The balancer may not have noticed yet that the proxy is back.
	var lease *pb.LeaseGrantResponse
	s.must(s.Await(s.ctx, func() (err error) {
		lease, err = leases.LeaseGrant(s.ctx, grant, grpc.WaitForReady(true))
		return err
	}))

	s.repeat(name, func(done func()) {
		stream, err := leases.LeaseKeepAlive(s.calls)
		for err == nil {
			_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: lease.GetID()}) // Recv reports the error.
			if _, err = stream.Recv(); err == nil {
				done()
				time.Sleep(leaseTTL / 3)
			}
		}
	})
}

// watch starts a caller that watches all keys, and must see every revision once.
func (s *stranding) watch(name string) {
	watches := pb.NewWatchClient(s.dial(etcdPort))
	next := int64(2)

	s.repeat(name, func(done func()) {
		stream, err := watches.Watch(s.calls)
		if err != nil {
			return
		}
		create := &pb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte("z"), StartRevision: next}
		err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})

		for err == nil {
			var response *pb.WatchResponse
			response, err = stream.Recv()
			if response.GetCanceled() {
				s.t.Errorf("%s was ended for good: %v", name, response)
			}
			for _, event := range response.GetEvents() {
				if got := event.GetKv().GetModRevision(); got != next {
					s.t.Errorf("%s got revision %d, want %d", name, got, next)
				}
				next++
				done()
			}
		}
	})
}

func TestCallersLeaveAProxyThatIsCutOff(t *testing.T) {
	behindEach(t, "log", func(l *lab) {
		s := newStranding(l)
		l.must(l.Await(l.ctx, func() error { return l.call(jsonPort, "/readyz", nil, new(string)) }))
		for i := range tenants {
			client := pbftv1.NewClientServiceClient(l.dial(grpcPort))
			s.write(fmt.Sprint("grpc", i), func(text []byte) error {
				_, err := client.Submit(s.calls, &pbftv1.SubmitRequest{Op: text})
				return err
			})
			s.followOverGRPC(fmt.Sprint("feed", i))
		}
		s.write("json", func(text []byte) error { return l.post(jsonPort, "/v1/submit", &pbftv1.SubmitRequest{Op: text}) })
		s.followOverJSON("lines")

		s.cutOff(0)
		s.checkWrites(l.loggedOperations())
	})
}

func (s *stranding) followOverGRPC(name string) {
	feeds := pbftv1.NewFollowServiceClient(s.dial(grpcPort))
	var from *pbftv1.FeedPosition

	s.repeat(name, func(done func()) {
		feed, err := feeds.Follow(s.calls, &pbftv1.FollowRequest{From: from})
		for err == nil {
			var page *pbftv1.FollowResponse
			if page, err = feed.Recv(); err == nil {
				from = page.GetNext()
				done()
			}
		}
	})
}

// followOverJSON starts a caller that follows the log from its start, and counts only the entries that are new to it.
func (s *stranding) followOverJSON(name string) {
	seen := map[string]bool{}

	s.repeat(name, func(done func()) {
		url := "http://" + s.asUser(jsonPort) + "/v1/follow/log"
		request, _ := http.NewRequestWithContext(s.calls, http.MethodGet, url, nil)
		feed, err := http.DefaultClient.Do(request)
		if err != nil {
			return
		}
		defer feed.Body.Close()

		for lines := json.NewDecoder(feed.Body); ; {
			var entry struct{ Op string }
			if lines.Decode(&entry) != nil {
				return
			}
			if entry.Op != "" && !seen[entry.Op] {
				seen[entry.Op] = true
				done()
			}
		}
	})
}
