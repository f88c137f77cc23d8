package etcd

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

const million = 1_000_000

// BenchmarkMillion reports how long the work on a million keys holds the executor. The keys are in ten spaces, take
// turns among the leases, and were written in random order. Run it with -benchtime 1x.
func BenchmarkMillion(b *testing.B) {
	all := del(op.Span{Key: []byte(scaleKey(0)), End: []byte(scaleKey(million-1) + "\x00")})
	for _, c := range []struct {
		name         string
		leases, left int
		remove       *op.Op
	}{
		{"delete", 1, 0, request(all)},
		{"delete-twice-in-txn", 1000, 0, request(txn(all, all))},
		{"delete-with-a-lease-each", million, 0, request(all)},
		{"revoke", 1, 0, &op.Op{Kind: op.KindRevoke, Lease: 1}},
		{"revoke-every-other-key", 2, million / 2, &op.Op{Kind: op.KindRevoke, Lease: 1}},
	} {
		b.Run(c.name, func(b *testing.B) {
			s := loadMillion(b, c.leases)
			b.ReportMetric(float64(heapInUse())/million, "heap-B/key")
			s.longest = 0
			s.timed(s.app.recountLeases)
			s.report("change-spaces")
			o := extended(op.Request{Kind: op.Txn, Compares: []op.Compare{{Span: everything, Number: 1}}})
			for s.batch(o); s.decode(s.results.Get(0)).Error == op.ErrUnfinished; s.batch(o) {
				o.Resume(s.decode(s.results.Get(0)))
			}
			s.report("compare")
			found := s.app.index.root.summarize().live
			s.batch(c.remove)
			s.report("remove")
			if left := s.app.index.root.summarize().live; found != million || left != c.left {
				b.Fatalf("%d of %d keys are left, want %d", left, found, c.left)
			}
		})
	}
}

func loadMillion(b *testing.B, leases int) *scale {
	s, spaces := &scale{lab: newLab(b).as("north"), b: b}, make(statemachine.Spaces, 10)
	for i := range spaces {
		first := scaleKey(i * 100_000)
		spaces[i].Prefix, spaces[i].Writers, spaces[i].Quota = first[:len(first)-5], []string{"north"}, 30<<20
	}
	s.store.SetSpaces(spaces, 1)
	s.each(leases, func(i int) *op.Op { return grant(int64(i+1), 3600) })
	s.each(million, func(i int) *op.Op { return request(put(scaleKey(i), make([]byte, 64), int64(i%leases+1))) })
	return s
}

// each executes an operation for each number below n, in random order.
func (s *scale) each(n int, operation func(int) *op.Op) {
	for part := range slices.Chunk(rand.New(rand.NewPCG(1, 1)).Perm(n), fullBatch/2) {
		var ops []*op.Op
		for _, i := range part {
			ops = append(ops, operation(i))
		}
		s.batch(ops...)
	}
}
