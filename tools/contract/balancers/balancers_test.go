//go:build linux

package balancers

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"syscall"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/tools/internal/cluster"
)

func TestRestartingTheProxiesFailsNoCall(t *testing.T) {
	behindEach(t, "log", func(l *lab) {
		conn := l.dial(grpcPort)
		overJSON := func(in *pbftv1.SubmitRequest) error {
			err := l.post(jsonPort, "/v1/submit", in)
			if err != nil && !errors.As(err, new(*cluster.HTTPError)) {
				l.t.Errorf("the balancer has not answered, so curl or a browser might repeat the write: %v", err)
			}
			return err
		}
		overGRPC := func(in *pbftv1.SubmitRequest) error {
			_, err := pbftv1.NewClientServiceClient(conn).Submit(l.ctx, in)
			return err
		}

		l.checkHeartbeats(conn)
		l.check(map[string]entrance{
			"json":          unnumbered(overJSON),
			"grpc":          unnumbered(overGRPC),
			"json-numbered": numbered(overJSON),
			"grpc-numbered": numbered(overGRPC),
		}, l.loggedOperations)

		for _, proxy := range l.proxies {
			l.must(proxy.Signal(syscall.SIGTERM))
			l.must(proxy.Wait(l.ctx, patience))
		}
		late := &pbftv1.SubmitRequest{Op: []byte("late")}
		want := "no proxy is ready"
		if l.balancer == "traefik" { // It has no way to change the text.
			want = "no available server"
		}
		if err := overJSON(late); err == nil || !strings.Contains(err.Error(), want) {
			l.t.Errorf("without proxies, a JSON call got the error %v", err)
		}
		if err := overGRPC(late); status.Code(err) != codes.Unavailable {
			l.t.Errorf("without proxies, a gRPC call got the error %v, want UNAVAILABLE", err)
		}
	})
}

func unnumbered(submit func(*pbftv1.SubmitRequest) error) entrance {
	return func(text string, _ uint64) error { return submit(&pbftv1.SubmitRequest{Op: []byte(text)}) }
}

// numbered sends each request twice, so that many reach both proxies.
func numbered(submit func(*pbftv1.SubmitRequest) error) entrance {
	return func(text string, number uint64) error {
		client := strings.TrimRight(text, "-0123456789")
		in := &pbftv1.SubmitRequest{Client: client, Number: number, Op: []byte(text)}
		return errors.Join(submit(in), submit(in))
	}
}

func (l *lab) post(port int, path string, in any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	return l.call(port, path, body, new(string))
}

func (l *lab) checkHeartbeats(conn *grpc.ClientConn) {
	const future = 1 << 30
	in := &pbftv1.FollowRequest{From: &pbftv1.FeedPosition{Batch: future}, HeartbeatSeconds: 1}
	feed, err := pbftv1.NewFollowServiceClient(conn).Follow(l.ctx, in)
	l.must(err)

	// The feed stays open, and must not keep its proxy from stopping.
	beat, err := feed.Recv()
	if beat.GetNext().GetBatch() != future {
		l.t.Errorf("got %v and the error %v, want a heartbeat", beat, err)
	}
}

// loggedOperations follows the log through the balancer. It would never see the last entry if that were held back.
func (l *lab) loggedOperations() map[string]int {
	const last = "the end"
	_, err := l.Run(l.ctx, "pbft", "submit", "--timeout=1m", last)
	l.must(err)

	url := "http://" + l.asUser(jsonPort) + "/v1/follow/log"
	request, err := http.NewRequestWithContext(l.ctx, http.MethodGet, url, nil)
	l.must(err)
	feed, err := http.DefaultClient.Do(request)
	l.must(err)
	defer feed.Body.Close()

	counts := map[string]int{}
	lines := json.NewDecoder(feed.Body)
	for counts[last] == 0 {
		var entry struct{ Op string }
		l.must(lines.Decode(&entry))
		counts[entry.Op]++
	}
	return counts
}

func TestRestartingTheProxiesForEtcdFailsNoCall(t *testing.T) {
	behindEach(t, "etcd", func(l *lab) {
		kv := pb.NewKVClient(l.dial(etcdPort))
		patient := grpc.WaitForReady(true) // etcd's own client sets this too.

		l.check(map[string]entrance{
			"json": func(text string, _ uint64) error {
				return l.post(etcdPort, "/v3/kv/put", &pb.PutRequest{Key: []byte(text)})
			},
			"grpc": func(text string, _ uint64) error {
				_, err := kv.Put(l.ctx, &pb.PutRequest{Key: []byte(text)}, patient)
				return err
			},
		}, func() map[string]int { return l.versions(kv) })
	})
}

// versions returns how often each key has been written.
func (l *lab) versions(kv pb.KVClient) map[string]int {
	all, err := kv.Range(l.ctx, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z")}, grpc.WaitForReady(true))
	l.must(err)

	counts := map[string]int{}
	for _, pair := range all.GetKvs() {
		counts[string(pair.GetKey())] = int(pair.GetVersion())
	}
	return counts
}
