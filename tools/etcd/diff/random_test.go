//go:build linux

package diff

import (
	"context"
	"errors"
	"io"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

var anySize = grpc.MaxCallRecvMsgSize(math.MaxInt32)

func everything() *pb.RangeRequest { return &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}} }

// random sends the given number of random requests, with a few watches open at any time.
func (t *session) random(ops int) {
	for i := range ops {
		switch n := t.IntN(1000); {
		case n < 300:
			t.send(t.put())
		case n < 560:
			t.send(t.get())
		case n < 610:
			t.send(t.delete())
		case n < 810:
			t.send(t.txn(1, &writes{}))
		case n < 850:
			t.send(t.edge())
		case n < 860:
			t.compact()
		case n < 890:
			t.rangeStream(t.plainGet())
		case n < 970:
			t.leaseCall()
		default:
			t.openWatch(t.watch())
			if len(t.open) > 6 {
				t.closeWatch(t.IntN(len(t.open)))
			}
		}
		if i%25 == 0 || i == ops-1 {
			if all, ok := t.send(everything()).(*pb.RangeResponse); ok {
				t.known = all.Kvs
			}
		}
	}
	for len(t.open) > 0 {
		t.closeWatch(0)
	}
}

// send sends a request to both sides. It returns their common response, or nil if both failed in the same way.
func (t *session) send(request any) proto.Message {
	m := request.(proto.Message)
	kind := string(m.ProtoReflect().Descriptor().Name())
	response, _ := t.both(kind, m, func(ctx context.Context, s *side) (proto.Message, error) {
		switch q := request.(type) {
		case *pb.PutRequest:
			return s.kv.Put(ctx, q, anySize)
		case *pb.RangeRequest:
			if q.Serializable {
				return s.serializable(ctx, q, t.rev)
			}
			return s.kv.Range(ctx, q, anySize)
		case *pb.DeleteRangeRequest:
			return s.kv.DeleteRange(ctx, q, anySize)
		case *pb.TxnRequest:
			return s.kv.Txn(ctx, q, anySize)
		case *pb.CompactionRequest:
			return s.kv.Compact(ctx, q)
		case *pb.LeaseGrantRequest:
			return s.lease.LeaseGrant(ctx, q)
		case *pb.LeaseRevokeRequest:
			return s.lease.LeaseRevoke(ctx, q)
		case *pb.LeaseTimeToLiveRequest:
			return s.lease.LeaseTimeToLive(ctx, q)
		case *pb.LeaseLeasesRequest:
			return s.lease.LeaseLeases(ctx, q)
		}
		stream, err := s.lease.LeaseKeepAlive(ctx)
		if err != nil {
			return nil, err
		}
		// The answer must arrive even though the client has half-closed the stream, as JSON clients always do.
		err = errors.Join(stream.Send(request.(*pb.LeaseKeepAliveRequest)), stream.CloseSend())
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		return stream.Recv()
	})
	return response
}

// serializable repeats a read, which may be stale, until it reflects the given revision.
func (s *side) serializable(ctx context.Context, q *pb.RangeRequest, rev int64) (*pb.RangeResponse, error) {
	for {
		if r, err := s.kv.Range(ctx, q, anySize); err != nil || r.GetHeader().GetRevision() >= rev {
			return r, err
		}
	}
}

func (t *session) compact() {
	for _, w := range t.open {
		t.compareWatch(w) // Otherwise the compaction could cancel a watch that lags on one side only.
	}
	q := &pb.CompactionRequest{Revision: t.revision(), Physical: t.chance(30) && !t.strict} // It would take 20 seconds.
	if t.send(q) == nil {
		return
	}
	t.compacted = q.Revision
	oldest := everything()
	oldest.Revision = q.Revision
	t.send(oldest)
	if t.chance(50) { // The events of the compacted revision itself must remain, including deletions.
		t.openWatch(&pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: q.Revision})
		t.closeWatch(len(t.open) - 1)
	}
}

func (t *session) leaseCall() {
	switch n, id := t.IntN(100), t.leaseID(); {
	case n < 40:
		t.send(&pb.LeaseGrantRequest{ID: id, TTL: pick[int64](&t.generator, 3600, 7200, 86400, 9e9, 9e9+1)})
	case n < 55:
		t.send(&pb.LeaseRevokeRequest{ID: id})
	case n < 75:
		t.send(&pb.LeaseTimeToLiveRequest{ID: id, Keys: t.chance(70)})
	case n < 90:
		t.send(&pb.LeaseKeepAliveRequest{ID: id})
	default:
		t.send(&pb.LeaseLeasesRequest{})
	}
}

// plainGet draws a range that RangeStream supports, which rules out sorting and filters.
func (t *session) plainGet() *pb.RangeRequest {
	q := t.get()
	return &pb.RangeRequest{
		Key: q.Key, RangeEnd: q.RangeEnd, Limit: max(q.Limit, 0), Revision: q.Revision,
		KeysOnly: q.KeysOnly, CountOnly: q.CountOnly,
	}
}

func (t *session) rangeStream(q *pb.RangeRequest) {
	t.both("RangeStream", q, func(ctx context.Context, s *side) (proto.Message, error) {
		stream, err := s.kv.RangeStream(ctx, q, anySize)
		whole := &pb.RangeResponse{}
		for err == nil {
			var part *pb.RangeStreamResponse
			part, err = stream.Recv()
			if err == nil {
				proto.Merge(whole, part.GetRangeResponse())
			}
		}
		if errors.Is(err, io.EOF) {
			return whole, nil
		}
		return nil, err
	})
}
