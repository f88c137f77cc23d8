package etcd

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// BenchmarkScale reports the longest time for which each kind of batch or read holds the executor, and the memory per
// key. Run it with -benchtime 1x.
func BenchmarkScale(b *testing.B) {
	for _, keys := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			for b.Loop() {
				s := &scale{lab: newLab(b), b: b, keys: keys, random: rand.New(rand.NewPCG(1, 1))}
				s.load()
				s.reads()
				s.writes()
				s.cleanUp()
			}
		})
	}
}

type scale struct {
	*lab
	b       *testing.B
	keys    int
	random  *rand.Rand
	longest time.Duration
}

// fullBatch is close to the maximum number of puts that one batch executes.
const fullBatch = 4000

func scaleKey(i int) string { return fmt.Sprintf("/registry/objects/name-%09d", i) }

func scaleSpan(from, n int) op.Span {
	return op.Span{Key: []byte(scaleKey(from)), End: []byte(scaleKey(from + n))}
}

func (s *scale) timed(f func()) time.Duration {
	began := time.Now()
	f()
	took := time.Since(began)
	s.longest = max(s.longest, took)
	return took
}

// report prints the longest time since the last report.
func (s *scale) report(name string) {
	s.b.ReportMetric(s.longest.Seconds()*1000, name+"-ms")
	s.longest = 0
}

// batch executes ops. After every 32nd batch it takes a checkpoint, so that the next batch pays for copy-on-write.
func (s *scale) batch(ops ...*op.Op) time.Duration {
	encoded := encode(ops)
	took := s.timed(func() { s.applyEncoded(1000, encoded...) })
	if s.n%32 == 0 {
		s.store.Checkpoint().Release()
		s.store.CheckpointRoot()
	}
	return took
}

func (s *scale) puts(n int, lease int64, name func() int) (ops []*op.Op) {
	for range n {
		ops = append(ops, request(put(scaleKey(name()), make([]byte, 64), lease)))
	}
	return ops
}

func (s *scale) anyKey() int { return s.random.IntN(s.keys) }

func heapInUse() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func (s *scale) load() {
	order, before := s.random.Perm(s.keys), heapInUse()
	var total time.Duration
	for left := order; len(left) > 0; {
		total += s.batch(s.puts(min(fullBatch, len(left)), 0, func() (i int) {
			i, left = left[0], left[1:]
			return i
		})...)
	}
	s.report("puts")
	if found := s.count(""); found != int64(s.keys) {
		s.Fatalf("the store has %d keys, want %d", found, s.keys)
	}
	s.b.ReportMetric(float64(total.Nanoseconds())/float64(s.keys), "ns/put")
	s.b.ReportMetric(float64(heapInUse()-before)/float64(s.keys), "heap-B/key")
	s.b.ReportMetric(float64(s.store.Size())/float64(s.keys), "state-B/key")
	runtime.KeepAlive(order)
	s.timed(s.restart)
	s.report("restore")
}

func (s *scale) reads() {
	count, filtered, early, watch := get(everything), get(everything), get(everything), events(2)
	count.CountOnly, filtered.MaxCreate, early.Revision = true, 1, 2
	watch.Spans = slices.Repeat([]op.Span{scaleSpan(0, 0)}, op.MaxSpans)
	compare := txn()
	compare.Compares = []op.Compare{{Span: everything, Target: op.TargetVersion, Relation: op.Greater}}
	reads := []*op.Op{request(get(everything)), request(count), request(filtered), request(early), request(compare)}
	reads = append(reads, events(2), watch)
	for _, o := range reads {
		s.timed(func() { s.read(o) })
		s.timed(func() { s.app.ReadAt(s.n, o.Encode(), s.store, nil) })
	}
	s.report("read")
	for _, o := range reads {
		s.batch(slices.Repeat([]*op.Op{o}, 100)...)
	}
	s.report("ordered-reads")
}

func (s *scale) writes() {
	// A batch that is nearly used up is followed by the most expensive transaction, and by keep-alives. The leases
	// make deletions look up their keys' records.
	var grants, keepAlives []*op.Op
	for id := range int64(fullBatch) {
		grants = append(grants, grant(id+1, 3600))
		keepAlives = append(keepAlives, &op.Op{Kind: op.KindKeepAlive, Lease: id + 1})
	}
	s.batch(grants...)
	worst := txn(del(scaleSpan(0, op.MaxDeletedKeys-3600)))
	worst.Compares = []op.Compare{{Span: scaleSpan(0, op.MaxComparedKeys), Relation: op.Greater}}
	for i := range 60 {
		inner := txn()
		for j := range 60 {
			inner.Success = append(inner.Success, put(scaleKey(s.keys/2+(60*j+i)*(s.keys/8000)), make([]byte, 256), 1))
		}
		worst.Success = append(worst.Success, inner)
	}
	lead := s.puts(fullBatch, 0, func() int { return s.keys/2 + s.anyKey()/2 })
	s.batch(slices.Concat(lead, []*op.Op{request(worst)}, keepAlives)...)
	if err := s.decode(s.results.Get(len(lead))).Error; err != op.OK {
		s.Fatalf("the most expensive transaction was not executed: %v", err)
	}
	s.report("worst-mix")

	next := op.MaxDeletedKeys
	for id := range int64(4) {
		s.batch(grant(-1-id, 2))
		for range 4 {
			s.batch(s.puts(op.MaxLeaseKeys/4, -1-id, func() int { next++; return next })...)
		}
	}
	s.longest = 0
	for range 8 {
		s.timed(func() { s.applyEncoded(secondUS) })
	}
	s.report("expiry")
}

// cleanUp deletes all keys, and lets the sweep remove them while new ones are written.
func (s *scale) cleanUp() {
	for from := 0; from < s.keys; from += op.MaxDeletedKeys {
		s.batch(request(del(scaleSpan(from, op.MaxDeletedKeys))))
	}
	s.report("delete")
	s.timed(func() { s.read(request(get(everything))) })
	s.report("read-deleted")
	s.do(compact(s.app.meta.revision))
	for range 21 {
		s.applyEncoded(secondUS)
	}
	for range 10 {
		s.batch(s.puts(2*fullBatch, 0, s.anyKey)...)
	}
	s.report("puts-and-sweep")
}
