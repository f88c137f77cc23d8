//go:build linux

package diff

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
)

// stepTimeout only turns a hang into a failure.
const stepTimeout = 2 * time.Minute

// A side is a client of one of the two stores. Most calls use the plain gRPC stubs, so that invalid requests reach the
// server.
type side struct {
	*clientv3.Client
	kv    pb.KVClient
	lease pb.LeaseClient
	watch pb.WatchClient
}

func connect(t *testing.T, endpoint string, options ...grpc.DialOption) *side {
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{endpoint}, Logger: zap.NewNop(), MaxCallSendMsgSize: 8 << 20, DialOptions: options,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	if _, err := c.Get(ctx, "ready"); err != nil { // This waits until the store is ready.
		t.Fatalf("%s: %v", endpoint, err)
	}
	conn := c.ActiveConnection()
	return &side{c, pb.NewKVClient(conn), pb.NewLeaseClient(conn), pb.NewWatchClient(conn)}
}

// A session compares two stores, which must have been in the same state when it began.
type session struct {
	generator
	sides [2]*side // The reference comes first, and the candidate second.
	step  int
	seen  map[string]int // seen counts the calls by their kind and outcome.
	open  []*watch
}

func newSession(seed uint64, reference, candidate *side) *session {
	return &session{generator: newGenerator(seed), sides: [2]*side{reference, candidate}, seen: map[string]int{}}
}

// A difference describes how the candidate deviated from the reference. The session ends by panicking with it.
type difference string

func (t *session) fail(format string, args ...any) {
	where := fmt.Sprintf("step %d, at revision %d, compacted up to %d: ", t.step, t.rev, t.compacted)
	panic(difference(where + fmt.Sprintf(format, args...)))
}

// run runs one part of the comparison, and returns the first difference, or "".
func (t *session) run(part func(*session)) (found difference) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case difference:
			found = p
		default:
			panic(p)
		}
	}()
	part(t)
	return ""
}

type call func(context.Context, *side) (proto.Message, error)

// both makes a call on both sides at once, and checks that the outcomes are the same. It returns that outcome.
func (t *session) both(kind string, request proto.Message, call call) (response proto.Message, failure string) {
	t.step++
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	var got [2]proto.Message
	var errs [2]string
	var wg sync.WaitGroup
	for i, s := range t.sides {
		wg.Go(func() {
			m, err := call(ctx, s)
			if err != nil {
				st := status.Convert(err)
				errs[i] = st.Code().String() + ": " + st.Message()
				return
			}
			t.normalize(request, m)
			got[i] = m
		})
	}
	wg.Wait()
	if errs[0] != errs[1] || !proto.Equal(got[0], got[1]) || ctx.Err() != nil {
		a, b := errs[0]+text(got[0]), errs[1]+text(got[1])
		at := 0
		for at < min(len(a), len(b)) && a[at] == b[at] {
			at++
		}
		t.fail("%s\nrequest:   %s\nreference: %s\ncandidate: %s", kind, excerpt(text(request), 0), excerpt(a, at),
			excerpt(b, at))
	}
	t.seen[strings.TrimSpace(kind+" "+errs[0])]++
	if h, ok := got[0].(interface{ GetHeader() *pb.ResponseHeader }); ok {
		t.rev = max(t.rev, h.GetHeader().GetRevision())
	}
	return got[0], errs[0]
}

// must is like both, for a call that has to succeed.
func (t *session) must(kind string, request proto.Message, call call) proto.Message {
	m, failure := t.both(kind, request, call)
	if failure != "" {
		t.fail("%s failed on both sides: %s", kind, failure)
	}
	return m
}

func text(m proto.Message) string {
	if m == nil {
		return ""
	}
	return "{" + prototext.MarshalOptions{}.Format(m) + "}"
}

// excerpt returns the part of a long text that is near the given offset.
func excerpt(s string, at int) string {
	if at > 300 {
		s = "..." + s[at-300:]
	}
	if len(s) > 900 {
		s = s[:900] + "..."
	}
	return s
}
