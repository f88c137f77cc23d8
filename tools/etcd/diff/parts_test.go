//go:build linux

package diff

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// streams covers several watches on one stream: their ids, their cancellation, and a client that half-closes the
// stream.
func (t *session) streams() {
	streams := map[*side]*stream{}
	for _, s := range t.sides {
		w, err := s.newStream()
		if err != nil {
			t.fail("cannot open a watch stream: %v", err)
		}
		defer w.cancel()
		streams[s] = w
	}
	ask := func(q *pb.WatchRequest) {
		t.must("WatchRequest", q, func(ctx context.Context, s *side) (proto.Message, error) {
			return streams[s].ask(ctx, q)
		})
	}
	on := func(key string, id int64) { ask(create(&pb.WatchCreateRequest{Key: []byte(key), WatchId: id})) }
	on("s0", 0)
	on("s1", 1)
	on("s2", 0) // This one gets the id 2.
	on("s3", 1) // This one is refused.
	on("s0", 7)
	ask(create(&pb.WatchCreateRequest{Key: []byte("s9"), RangeEnd: []byte("s1")})) // This range is empty.
	ask(create(&pb.WatchCreateRequest{Key: []byte("s9"), StartRevision: -1}))
	cancel := &pb.WatchCancelRequest{WatchId: 0}
	ask(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: cancel}})
	ask(progress)
	for _, w := range streams {
		_ = w.CloseSend()
	}
	for _, key := range []string{"s0", "s2", "s1"} {
		t.send(&pb.PutRequest{Key: []byte(key), Value: []byte("x")})
		ask(nil)
	}
}

// oddities covers transactions that etcd accepts although its API does not define them: comparisons with an undefined
// target or result, and puts of keys that an unbounded deletion has just removed.
func (t *session) oddities() {
	key, rest := []byte("odd"), []byte{0}
	put := &pb.PutRequest{Key: key, Value: key, PrevKv: true}
	t.send(put)
	for _, span := range [][2][]byte{{key}, {key, rest}, {[]byte("none")}, {[]byte("none"), key}} {
		for _, target := range []pb.Compare_CompareTarget{-1, 0, 1, 2, 3, 4, 5, 256} {
			for _, result := range []pb.Compare_CompareResult{-1, 0, 1, 2, 3, 4, 256} {
				t.send(&pb.TxnRequest{Compare: []*pb.Compare{{Key: span[0], RangeEnd: span[1], Target: target, Result: result}}})
			}
		}
	}
	t.openWatch(&pb.WatchCreateRequest{Key: rest, RangeEnd: rest, PrevKv: true})
	for _, from := range [][]byte{key, rest} {
		t.send(&pb.TxnRequest{Success: []*pb.RequestOp{
			op(&pb.DeleteRangeRequest{Key: from, RangeEnd: rest, PrevKv: true}), op(everything()),
			op(put), op(&pb.TxnRequest{Success: []*pb.RequestOp{op(&pb.PutRequest{Key: t.key()})}}), op(everything()),
		}})
		t.send(everything())
	}
	t.closeWatch(0)
}

// large covers requests near the size limit, and responses and a revision of 42 MB.
func (t *session) large() {
	from, to := []byte("large/"), []byte("large0")
	t.send(&pb.PutRequest{Key: from, Value: make([]byte, 1600<<10)}) // This is too large.
	for i := range 30 {
		t.send(&pb.PutRequest{Key: fmt.Appendf(nil, "large/%02d", i), Value: bytes.Repeat([]byte{byte(i)}, 1400<<10)})
	}
	all := &pb.RangeRequest{Key: from, RangeEnd: to}
	t.send(all)
	t.rangeStream(all)
	t.openWatch(&pb.WatchCreateRequest{Key: from, RangeEnd: to, PrevKv: true, Fragment: true})
	t.send(&pb.DeleteRangeRequest{Key: from, RangeEnd: to, PrevKv: true})
	t.closeWatch(0)
}

// many covers ranges, revisions and watches with more keys than fit into one of the application's pages.
func (t *session) many() {
	const keys = 18_000
	key := func(i int) []byte { return fmt.Appendf(nil, "many/%05d", i) }
	from, to, first := key(0), key(keys), t.rev+1
	for order := t.Perm(keys); len(order) > 0; order = order[120:] {
		q := &pb.TxnRequest{}
		for _, i := range order[:120] {
			q.Success = append(q.Success, op(&pb.PutRequest{Key: key(i), Value: fmt.Append(nil, t.Uint32())}))
		}
		t.send(q)
	}
	t.send(&pb.TxnRequest{Success: []*pb.RequestOp{
		op(&pb.RangeRequest{Key: from, RangeEnd: to, Limit: 9000}),
		op(&pb.DeleteRangeRequest{Key: key(4000), RangeEnd: key(13_000), PrevKv: true}),
		op(&pb.RangeRequest{Key: from, RangeEnd: to}),
	}})
	for range 20 {
		q := t.get()
		q.Key, q.RangeEnd, q.Serializable = from, to, false
		q.Limit, q.Revision = q.Limit*pick[int64](&t.generator, 1, 1000), t.rev-t.Int64N(4)
		t.send(q)
	}
	t.rangeStream(&pb.RangeRequest{Key: from, RangeEnd: to, Limit: 16_000, Revision: t.rev - 1})
	t.openWatch(&pb.WatchCreateRequest{Key: from, RangeEnd: to, PrevKv: true, StartRevision: first})
	t.closeWatch(0)
}

// The remaining parts run on each side independently, and leave the two sides at different revisions.
func (t *session) fresh()  { t.must("fresh", nil, fresh) }
func (t *session) locks()  { t.must("locks", nil, locks) }
func (t *session) expiry() { t.must("expiry", nil, expiry) }

// fresh reads while other clients write. The revision in a response's header must be at least that of every call that
// ended earlier, whichever key that call wrote. The pairs must be those of that revision.
func fresh(ctx context.Context, s *side) (proto.Message, error) {
	var ended atomic.Int64
	note := func(rev int64) {
		for old := ended.Load(); rev > old && !ended.CompareAndSwap(old, rev); old = ended.Load() {
		}
	}
	first, err := s.Put(ctx, "fresh/0", "")
	if err != nil {
		return nil, err
	}
	note(first.Header.Revision)
	return wrapperspb.Bool(true), together(8, 150, func(worker, round int) error {
		if worker < 4 {
			r, err := s.Put(ctx, fmt.Sprint("fresh/", worker), "")
			if err == nil {
				note(r.Header.Revision)
			}
			return err
		}
		least := ended.Load()
		key := []string{"fresh/", "quiet/"}[round%2]
		r, err := s.Get(ctx, key, clientv3.WithPrefix())
		if err != nil {
			return err
		}
		newest := int64(0)
		for _, kv := range r.Kvs {
			newest = max(newest, kv.ModRevision)
		}
		if rev := r.Header.Revision; rev < least || key == "fresh/" && newest != rev {
			return fmt.Errorf("a read of %s has revision %d and a newest key at %d, although %d was reported earlier",
				key, rev, newest, least)
		}
		note(r.Header.Revision)
		return nil
	})
}

// locks exercises the mutex, the election and the transactional memory of clientv3's concurrency package.
func locks(ctx context.Context, s *side) (proto.Message, error) {
	var holders, leaders atomic.Int32
	err := together(4, 8, func(worker, _ int) error {
		session, err := concurrency.NewSession(s.Client, concurrency.WithContext(ctx))
		if err != nil {
			return err
		}
		defer func() { _ = session.Close() }() // This also gives up the lock or the leadership.
		if _, err := concurrency.NewSTM(s.Client, func(m concurrency.STM) error {
			n, _ := strconv.Atoi(m.Get("count"))
			m.Put("count", strconv.Itoa(n+1))
			return nil
		}, concurrency.WithAbortContext(ctx)); err != nil {
			return err
		}
		inside := &holders
		if worker%2 == 0 {
			err = concurrency.NewMutex(session, "lock").Lock(ctx)
		} else {
			inside, err = &leaders, concurrency.NewElection(session, "election").Campaign(ctx, "me")
		}
		defer inside.Add(-1)
		if inside.Add(1) > 1 && err == nil {
			return errors.New("two clients hold one lock")
		}
		time.Sleep(5 * time.Millisecond)
		return err
	})
	if err != nil {
		return nil, err
	}
	r, err := s.Get(ctx, "count")
	if err != nil || len(r.Kvs) != 1 {
		return nil, fmt.Errorf("the counter cannot be read: %w", err)
	}
	return wrapperspb.Bytes(r.Kvs[0].Value), nil
}

// expiryTTL leaves a slow machine time to renew the lease.
const expiryTTL = 5

// expiry lets a lease run out while nothing else happens. Its keys must be deleted in one revision, and not early.
func expiry(ctx context.Context, s *side) (proto.Message, error) {
	shortest, err := s.Grant(ctx, -1)
	if err != nil {
		return nil, err
	}
	lease, err := s.Grant(ctx, expiryTTL)
	if err != nil {
		return nil, err
	}
	put, err := s.Txn(ctx).Then(
		clientv3.OpPut("expiry/b", "", clientv3.WithLease(lease.ID)),
		clientv3.OpPut("expiry/a", "", clientv3.WithLease(lease.ID)),
	).Commit()
	if err != nil {
		return nil, err
	}
	events := s.Watch(ctx, "expiry/", clientv3.WithPrefix(), clientv3.WithRev(put.Header.Revision+1))
	time.Sleep(time.Second)
	renewed := time.Now()
	if _, err := s.KeepAliveOnce(ctx, lease.ID); err != nil {
		return nil, err
	}
	r := <-events
	if took := time.Since(renewed); took < expiryTTL*time.Second {
		return nil, fmt.Errorf("a lease of %d s ended %v after its renewal", expiryTTL, took)
	}
	summary := fmt.Sprintf("the shortest TTL is %d, ", shortest.TTL)
	for _, e := range r.Events {
		summary += fmt.Sprintf("%v %s +%d, ", e.Type, e.Kv.Key, e.Kv.ModRevision-put.Header.Revision)
	}
	_, err = s.KeepAliveOnce(ctx, lease.ID)
	return wrapperspb.String(fmt.Sprint(summary, err)), nil
}

// together calls f for each worker and round. The workers run concurrently, and each stops at its first error.
func together(workers, rounds int, f func(worker, round int) error) error {
	errs := make([]error, workers)
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			for i := 0; i < rounds && errs[w] == nil; i++ {
				errs[w] = f(w, i)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// overlaps sends transactions that may write a key twice, which etcd accepts or refuses depending on their shape.
func (t *session) overlaps() {
	var branch func(depth int) []*pb.RequestOp
	branch = func(depth int) (ops []*pb.RequestOp) {
		for range 1 + t.IntN(3) {
			switch n := t.IntN(10); {
			case t.chance(70 - 50*depth):
				ops = append(ops, op(&pb.TxnRequest{
					Compare: []*pb.Compare{t.compare()}, Success: branch(depth + 1), Failure: branch(depth + 1),
				}))
			case n < 6:
				q := t.put()
				q.IgnoreValue, q.IgnoreLease = false, false // etcd panics if the transaction has deleted the key.
				ops = append(ops, op(q))
			default:
				q := t.delete()
				q.Key, q.RangeEnd = t.span(20)
				ops = append(ops, op(q), op(everything()))
			}
		}
		return ops
	}
	t.openWatch(&pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true})
	for range 500 {
		t.send(&pb.TxnRequest{Success: branch(0)})
		t.leaseCall()
	}
	t.closeWatch(0)
	// The last transaction is fixed, because etcd's compaction mishandles a revision that deletes a key and then puts it.
	last := []*pb.RequestOp{op(&pb.PutRequest{Key: []byte("a")}), op(&pb.PutRequest{Key: []byte("z")})}
	if t.strict {
		last = append(last, op(&pb.DeleteRangeRequest{Key: []byte("z"), RangeEnd: []byte{0}}))
	}
	if t.send(&pb.TxnRequest{Success: last}) == nil {
		t.fail("both sides refused the last transaction")
	}
	t.send(&pb.CompactionRequest{Revision: t.rev, Physical: true})
	t.compacted = t.rev
	t.openWatch(&pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: t.rev})
	t.closeWatch(0)
}
