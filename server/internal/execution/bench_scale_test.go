package execution

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// The cost of a batch should depend on what it changes, not on the total number of clients and keys. Each benchmark
// below does the same work on states of different sizes.

// benchInterval is the number of batches between two checkpoints.
const benchInterval = 10

// benchExec returns batch n with the given groups. It marks the previous checkpoint as stable.
func benchExec(b *testing.B, n uint64, groups []request.Group) *consensus.Exec {
	views := make([]request.GroupView, len(groups))
	for i := range groups {
		var err error
		if views[i], err = request.ParseGroup(groups[i].Append(nil)); err != nil {
			b.Fatal(err)
		}
	}
	batch := message.NewBatch(testCluster, message.Header{N: n, WallUS: int64(n)}, views)
	return &consensus.Exec{
		N: n, TimeUS: int64(n), Digest: batch.Digest, Batch: batch,
		Checkpoint: n%benchInterval == 0, Stable: (n - 1) / benchInterval * benchInterval,
	}
}

// benchmarkRounds executes b.N batches, starting at batch n. It calls next to build them while the timer is stopped.
func benchmarkRounds(b *testing.B, e *Engine, n uint64, next func(n uint64) *consensus.Exec) {
	batches := make([]*consensus.Exec, 0, 100)
	b.ReportAllocs()
	b.ResetTimer()
	for done := 0; done < b.N; done += len(batches) {
		b.StopTimer()
		batches = batches[:0]
		for len(batches) < min(cap(batches), b.N-done) {
			batches = append(batches, next(n))
			n++
		}
		b.StartTimer()
		for _, x := range batches {
			e.Execute(x)
		}
	}
}

// BenchmarkClients executes batches in which 100 clients send one request each.
func BenchmarkClients(b *testing.B) {
	const speakers, before = 100, 40
	for _, clients := range []uint64{100, 1000, 10_000} {
		b.Run(fmt.Sprintf("clients=%d", clients), func(b *testing.B) {
			e := benchEngine(b)
			next := func(n, first uint64, each int) *consensus.Exec {
				groups := make([]request.Group, speakers)
				for i := range groups {
					turn := (n-1)*speakers + uint64(i)
					g := request.Group{Client: fmt.Sprint("client", turn%clients), Session: 7}
					for k := range uint64(each) {
						number := first + turn/clients + k
						g.Requests = append(g.Requests, request.Request{
							Number: number, Kind: request.KindOperation, Op: []byte("get key1"), ClientTime: request.NoClientTime,
						})
					}
					groups[i] = g
				}
				return benchExec(b, n, groups)
			}
			n := uint64(1)
			for ; n <= clients/speakers; n++ { // Give every client some executed requests first.
				e.Execute(next(n, 0, before))
			}
			benchmarkRounds(b, e, n, func(n uint64) *consensus.Exec { return next(n, before, 1) })
		})
	}
}

// BenchmarkKeys executes batches of 1000 puts of 100 bytes, spread over all keys.
func BenchmarkKeys(b *testing.B) {
	for _, keys := range []uint64{1000, 100_000, 1_000_000} {
		b.Run(fmt.Sprintf("keys=%d", keys), func(b *testing.B) {
			e, err := New(benchConfig(), kv.New())
			if err != nil {
				b.Fatal(err)
			}
			for i := range keys {
				e.store.Put(fmt.Appendf(nil, "key%d", i), []byte(text(100)))
			}
			e.store.Checkpoint().Release()
			e.store.Root()
			benchmarkRounds(b, e, 1, func(n uint64) *consensus.Exec {
				groups := make([]request.Group, 5)
				for i := range groups {
					g := request.Group{Client: "client", Session: 7}
					for k := range uint64(200) {
						x := ((n-1)*5+uint64(i))*200 + k
						op := fmt.Appendf(nil, "put key%d %s", x*0x9E3779B97F4A7C15>>20%keys, text(100))
						g.Requests = append(g.Requests, request.Request{
							Number: x, Kind: request.KindOperation, Op: op, ClientTime: request.NoClientTime,
						})
					}
					groups[i] = g
				}
				return benchExec(b, n, groups)
			})
		})
	}
}
