package etcdproxy

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// oldestAllowed is the context key for the lowest revision that a serializable read may reflect.
type oldestAllowed struct{}

// allowStale is an interceptor. As at a member of etcd, a serializable read never goes back in time.
func (p *proxy) allowStale(ctx context.Context, in any, _ *grpc.UnaryServerInfo, call grpc.UnaryHandler) (any, error) {
	if q, ok := in.(*pb.RangeRequest); ok && q.GetSerializable() {
		ctx = context.WithValue(ctx, oldestAllowed{}, p.revision.Load())
	}
	return call(ctx, in)
}

// readSerializable asks a quorum or, failing that, reads the latest state that f+1 replicas confirm. It returns nil if
// that fails too, or if the call is not a serializable read.
func (s *store) readSerializable(ctx context.Context, encoded []byte) *op.Result {
	oldest, ok := ctx.Value(oldestAllowed{}).(int64)
	if !ok {
		return nil
	}
	attempt, cancel := context.WithTimeout(ctx, s.config.ViewChangeTimeout)
	defer cancel()
	got, ok, _ := s.client.TryRead(attempt, encoded) // The caller's linearizable read reports any lasting error.
	if !ok {
		head, err := s.client.AwaitBatch(ctx, 0)
		if err != nil {
			return nil
		}
		snapshot, _ := s.client.ReadAt(ctx, head, encoded) // After an error, there is nothing to decode.
		got.Value = snapshot.Value
	}
	// The later pages of a range have no revision, because they name their own.
	if r, err := decode(got.Value); err == nil && r.Error == op.OK && (r.Revision == 0 || r.Revision >= oldest) {
		return r
	}
	return nil
}
