//go:build linux

package diff

import (
	"context"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// A mistake falsifies requests, responses or errors, as a faulty implementation of the API might.
type mistake struct {
	name string
	// part is the part of the comparison that must notice the mistake.
	part func(*session)
	// falsify is called with every message, and with a pointer to every error.
	falsify func(any)
}

func on[M any](change func(M)) func(any) {
	return func(m any) {
		if x, ok := m.(M); ok {
			change(x)
		}
	}
}

func randomly(t *session) { t.random(4000) }

var mistakes = []mistake{
	{"error text", randomly, on(func(err *error) {
		if status.Code(*err) == codes.OutOfRange {
			*err = status.Error(codes.OutOfRange, "the revision is out of range")
		}
	})},
	{"count within the limit", randomly, on(func(r *pb.RangeResponse) {
		if r.More {
			r.Count = int64(len(r.Kvs))
		}
	})},
	{"never more", randomly, on(func(r *pb.RangeResponse) { r.More = false })},
	{"no past", randomly, on(func(q *pb.RangeRequest) { q.Revision = 0 })},
	{"never descending", randomly, on(func(q *pb.RangeRequest) {
		q.SortOrder = min(q.SortOrder, pb.RangeRequest_ASCEND)
	})},
	{"lease not kept", randomly, on(func(q *pb.PutRequest) { q.IgnoreLease = q.IgnoreLease && q.Lease != 0 })},
	{"compaction off by one", randomly, on(func(q *pb.CompactionRequest) { q.Revision-- })},
	{"no previous pairs in events", randomly, on(func(q *pb.WatchRequest) {
		if create := q.GetCreateRequest(); create != nil {
			create.PrevKv = false
		}
	})},
	{"no nested comparisons", randomly, on(func(q *pb.TxnRequest) {
		for _, op := range q.Success {
			if inner := op.GetRequestTxn(); inner != nil {
				inner.Compare = nil
			}
		}
	})},
	{"part of a revision lost", randomly, on(func(r *pb.WatchResponse) {
		if n := len(r.Events); n > 1 && r.Events[n-1].Kv.ModRevision == r.Events[n-2].Kv.ModRevision {
			r.Events = r.Events[:n-1]
		}
	})},
	{"early progress", randomly, on(func(r *pb.WatchResponse) {
		if r.WatchId == -1 && !r.Created {
			r.Header.Revision++
		}
	})},
	{"stale header", (*session).fresh, on(func(r *pb.RangeResponse) {
		if len(r.Kvs) > 0 && strings.HasPrefix(string(r.Kvs[0].Key), "fresh/") {
			r.Header.Revision--
		}
	})},
	{"early expiry", (*session).expiry, on(func(q *pb.LeaseGrantRequest) {
		if q.TTL == expiryTTL {
			q.TTL -= 2
		}
	})},
}

// intercept returns the options of a connection that makes the mistake.
func (m mistake) intercept() []grpc.DialOption {
	unary := func(ctx context.Context, method string, request, response any, conn *grpc.ClientConn,
		invoke grpc.UnaryInvoker, options ...grpc.CallOption,
	) error {
		err := invoke(ctx, method, m.falsified(request), response, conn, options...)
		m.falsify(response)
		m.falsify(&err)
		return err
	}
	streaming := func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
		open grpc.Streamer, options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		s, err := open(ctx, desc, conn, method, options...)
		return falseStream{s, m}, err
	}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(streaming)}
}

// falsified returns a falsified copy of a request, because the other side uses the original.
func (m mistake) falsified(request any) any {
	request = proto.Clone(request.(proto.Message))
	m.falsify(request)
	return request
}

type falseStream struct {
	grpc.ClientStream
	mistake
}

func (s falseStream) SendMsg(request any) error { return s.ClientStream.SendMsg(s.falsified(request)) }

func (s falseStream) RecvMsg(response any) error {
	err := s.ClientStream.RecvMsg(response)
	if err == nil {
		s.falsify(response)
	}
	return err
}

func TestTheComparisonNoticesMistakes(t *testing.T) {
	// The first case makes no mistake. It shows that the other cases fail because of their mistakes and nothing else.
	none := mistake{"none", func(t *session) { t.random(300); t.fresh() }, func(any) {}}
	for _, m := range append([]mistake{none}, mistakes...) {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			first, second := startEtcd(t), startEtcd(t)
			found := newSession(1, connect(t, first), connect(t, second, m.intercept()...)).run(m.part)
			if (found == "") != (m.name == none.name) {
				t.Errorf("the comparison found %q, want a difference if and only if there is a mistake", found)
			}
			where, _, _ := strings.Cut(string(found), "\n")
			t.Log(where)
		})
	}
}
