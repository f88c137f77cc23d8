package etcdproxy

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/etcd/op"
)

// oldestAllowed is the context key for the minimum revision of a serializable read. The minimum is stored in the
// context because, like a deadline, it applies to every read that the call makes.
type oldestAllowed struct{}

// oldestRevision reports whether the reads of a call are serializable, and if so returns their minimum revision.
func oldestRevision(ctx context.Context) (oldest int64, serializable bool) {
	oldest, serializable = ctx.Value(oldestAllowed{}).(int64)
	return oldest, serializable
}

// staleIf returns a context in which reads are serializable if allowed is true, and otherwise returns ctx. As in etcd,
// a serializable read may be stale, but it never returns older data than a previous read did.
func (s *store) staleIf(ctx context.Context, allowed bool) context.Context {
	if !allowed {
		return ctx
	}
	return context.WithValue(ctx, oldestAllowed{}, s.reported.Load())
}

// outlast returns a context that ends with the store instead of ctx. Its reads are serializable if those of ctx are.
func (s *store) outlast(ctx context.Context) context.Context {
	oldest, serializable := oldestRevision(ctx)
	if !serializable {
		return s.life
	}
	return context.WithValue(s.life, oldestAllowed{}, oldest)
}

// readLatest makes a linearizable read while the cluster has a quorum. If the quorum is lost before or during that
// read, it makes a serializable one instead of waiting for the quorum to return.
func (s *store) readLatest(ctx context.Context, o *op.Op) (*op.Result, error) {
	quorum := s.quorum.whilePresent()
	if quorum.Err() == nil {
		r, err := s.tryWhile(ctx, quorum, o)
		interrupted := err != nil && quorum.Err() != nil
		if !interrupted {
			return r, err
		}
	}

	return s.try(s.staleIf(ctx, true), o)
}

// tryWhile is like try, but also gives up when the context called condition ends.
func (s *store) tryWhile(ctx, condition context.Context, o *op.Op) (*op.Result, error) {
	attempt, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(condition, cancel)
	defer stop()

	return s.try(attempt, o)
}

// notBefore returns a context in which reads, if they are serializable, reflect at least the given revision.
func notBefore(ctx context.Context, revision int64) context.Context {
	if oldest, serializable := oldestRevision(ctx); serializable && oldest < revision {
		return context.WithValue(ctx, oldestAllowed{}, revision)
	}
	return ctx
}

// isSerializable reports whether a transaction consists of serializable ranges. In etcd, so does one without requests.
func (p *proxy) isSerializable(q *pb.TxnRequest) bool {
	steps := slices.Concat(q.GetSuccess(), q.GetFailure())
	if len(steps) == 0 {
		return p.o.Strict
	}

	needsQuorum := func(s *pb.RequestOp) bool { return !s.GetRequestRange().GetSerializable() }
	return !slices.ContainsFunc(steps, needsQuorum)
}

// readSerializable asks a quorum or, failing that, reads the latest state that f+1 replicas confirm. It returns nil if
// that fails too, or if the call is not a serializable read.
func (s *store) readSerializable(ctx context.Context, encoded []byte) *op.Result {
	oldest, serializable := oldestRevision(ctx)
	if !serializable {
		return nil
	}

	var got pbftclient.Result
	confirmed := false
	if !s.quorum.lost() {
		attempt, cancel := context.WithTimeout(ctx, s.config.ViewChangeTimeout)
		defer cancel()
		// The caller's linearizable read reports any lasting error.
		got, confirmed, _ = s.key.Client().TryRead(attempt, encoded)
	}

	if !confirmed {
		head, err := s.key.Client().AwaitBatch(ctx, 0)
		if err != nil {
			return nil
		}
		snapshot, _ := s.key.Client().ReadAt(ctx, head, encoded) // After an error, there is nothing to decode.
		got.Value = snapshot.Value
	}

	r, err := decode(got.Value)
	if err != nil {
		return nil
	}

	// The later pages of a range have no revision, because they name their own. They fail if the state is too old.
	isPage := r.Revision == 0 && r.Error == op.OK
	if !isPage && r.Revision < max(oldest, 1) {
		return nil
	}
	return r
}
