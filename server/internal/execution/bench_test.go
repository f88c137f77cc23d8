package execution

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

const benchKeys = 100_000

// benchEngine returns an engine with the default limits and benchKeys keys, each with a 64-byte value.
func benchEngine(b *testing.B) *Engine {
	e, err := New(Config{
		Params: message.Params{
			Cluster: testCluster, ClientWindow: 1024, MaxCachedResult: 4 << 10, ReplyBytes: 64 << 10, MaxClients: 10_000,
		},
		HistoryBytes: 64 << 20, ResultCache: 256 << 20,
	}, kv.New())
	if err != nil {
		b.Fatal(err)
	}
	for i := range benchKeys {
		e.store.Put(fmt.Appendf(nil, "key%d", i), []byte(text(64)))
	}
	e.store.Checkpoint().Release()
	e.store.Root()
	return e
}

// benchBatch returns batch n, which has 1000 operations in groups of 200. Their request numbers start at first.
func benchBatch(n, first uint64, operation func(i uint64) []byte) *consensus.Exec {
	var groups []request.GroupView
	for k := range uint64(5) {
		g := request.Group{Client: "client", Session: 7}
		for j := range uint64(200) {
			x := first + k*200 + j
			g.Requests = append(g.Requests, request.Request{
				Number: x, Kind: request.KindOperation, Op: operation(x), ClientTime: request.NoClientTime,
			})
		}
		v, err := request.ParseGroup(g.Append(nil))
		if err != nil {
			panic(err)
		}
		groups = append(groups, v)
	}
	batch := message.NewBatch(testCluster, message.Header{N: n, WallUS: int64(n)}, groups)
	return &consensus.Exec{N: n, TimeUS: int64(n), Digest: batch.Digest, Batch: batch, Checkpoint: n%128 == 0}
}

func benchmarkExecute(b *testing.B, operation func(i uint64) []byte) {
	benchmarkBatches(b, benchEngine(b), operation, func() {})
}

// benchmarkBatches executes batches, and calls after at the end of each one.
func benchmarkBatches(b *testing.B, e *Engine, operation func(i uint64) []byte, after func()) {
	const made = 256
	var next, first uint64
	var batches []*consensus.Exec
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		if len(batches) == 0 {
			b.StopTimer()
			for range made {
				next++
				batches = append(batches, benchBatch(next, first, operation))
				first += 1000
			}
			b.StartTimer()
		}
		e.Execute(batches[0])
		after()
		batches[0] = nil
		batches = batches[1:]
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/1000, "ns/request")
}

func scatter(i uint64) uint64 { return i * 0x9E3779B97F4A7C15 >> 20 % benchKeys }

// Every 128th batch is a checkpoint, so these benchmarks include the cost of checkpoints.

func BenchmarkExecutePut(b *testing.B) {
	benchmarkExecute(b, func(i uint64) []byte { return fmt.Appendf(nil, "put key%d %s", scatter(i), text(64)) })
}

func BenchmarkExecuteGet(b *testing.B) {
	benchmarkExecute(b, func(i uint64) []byte { return fmt.Appendf(nil, "get key%d", scatter(i)) })
}

func BenchmarkCheckpoint(b *testing.B) {
	for _, writes := range []int{1000, 10_000, 128_000} {
		b.Run(fmt.Sprintf("writes=%d", writes), func(b *testing.B) {
			e := benchEngine(b)
			value := []byte(text(64))
			var x uint64
			write := func() {
				for range writes {
					x++
					e.store.Put(fmt.Appendf(nil, "key%d", scatter(x)), value)
				}
			}
			held := e.store.Checkpoint()
			b.ReportAllocs()
			b.ResetTimer()
			for range b.N {
				b.StopTimer()
				write()
				b.StartTimer()
				next := e.store.Checkpoint()
				e.store.Root()
				held.Release()
				held = next
			}
		})
	}
}
