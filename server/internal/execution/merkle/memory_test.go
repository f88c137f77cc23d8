package merkle

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strconv"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/platform"
)

func liveMiB() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc) / (1 << 20)
}

func cpuNanoseconds() float64 { return float64(platform.OwnUsage().CPU()) }

// BenchmarkMemory measures the first two terms of the formula in server/command/memory.go. Each iteration is a
// checkpoint interval of 128 batches with 512 random writes each. As in a replica, the digest advances
// with the batches, and the previous checkpoint is released when the next one is complete.
func BenchmarkMemory(b *testing.B) {
	const batches, writes = 128, 512
	for _, c := range []struct{ keys, value int }{
		{100_000, 100}, {1_000_000, 100}, {4_000_000, 16}, {200_000, 300}, {30_000, 4096},
	} {
		b.Run(fmt.Sprintf("keys=%d/value=%d", c.keys, c.value), func(b *testing.B) {
			empty := liveMiB()
			s, rnd, value := New(testCluster), rand.New(rand.NewPCG(1, 1)), make([]byte, c.value)
			var key []byte
			put := func(i int) {
				key = strconv.AppendInt(key[:0], int64(10_000_000+i), 10)
				s.Put(key, value)
			}
			for i := range c.keys {
				put(i)
			}
			stable := s.Checkpoint()
			s.CheckpointRoot()
			filled, began := liveMiB(), cpuNanoseconds()
			for b.Loop() {
				piece, next := s.Changed()*2/batches, s.Checkpoint()
				for range batches {
					for range writes {
						put(rnd.IntN(c.keys))
					}
					if s.Digest(max(piece, 64)) && next != nil {
						stable.Release()
						stable, next = next, nil
					}
				}
			}
			b.ReportMetric((cpuNanoseconds()-began)/float64(b.N*batches*writes), "cpu-ns/write")
			b.ReportMetric(float64(s.Size())/(1<<20), "size-MiB")
			b.ReportMetric(filled-empty, "state-MiB")
			b.ReportMetric(liveMiB()-filled, "checkpoints-MiB")
			runtime.KeepAlive(s)
		})
	}
}

// BenchmarkNewKeys measures what the index adds to a put of a new key. An overwrite does not touch the index.
func BenchmarkNewKeys(b *testing.B) {
	for _, prefixes := range [][]string{nil, {""}} {
		b.Run(fmt.Sprint("indexed=", prefixes != nil), func(b *testing.B) {
			s, key, value := New(testCluster), []byte{}, []byte(text(100))
			SetOrdered(s, prefixes)
			began := cpuNanoseconds()
			for i := range uint32(b.N) {
				key = fmt.Appendf(key[:0], "%08x", i*0x9E3779B1)
				s.Put(key, value)
			}
			b.ReportMetric((cpuNanoseconds()-began)/float64(b.N), "cpu-ns/op")
			b.ReportMetric(liveMiB()*(1<<20)/float64(s.Keys()), "B/key")
		})
	}
}

func TestALoadedStateGrowsWithoutFragmentingTheHeap(t *testing.T) {
	const buckets, keys = 1000, 130 // The buckets are as full as in a state of 1 GB.
	inUse := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapInuse)
	}

	s := New(testCluster)
	value := []byte(text(99))
	before := inUse()
	for i := range buckets {
		var data []byte
		for k := range keys {
			data = crypto.AppendBytes(data, fmt.Appendf(nil, "%03d%06d", k, i))
			data = crypto.AppendBytes(data, value)
		}
		s.setBucket(i, newBucket(data, nil))
	}

	// Add a tenth, and collect the garbage about as often as pbftd would.
	rnd := rand.New(rand.NewPCG(1, 1))
	for range keys / 10 {
		for i := range buckets {
			s.set(i, fmt.Appendf(nil, "%03d%06d", rnd.IntN(keys), rnd.IntN(1e6)), value)
		}
		runtime.GC()
	}

	ratio := float64(inUse()-before) / float64(s.Size())
	t.Logf("the heap takes %.2f times the state", ratio)
	if ratio > 1.35 {
		t.Error("want at most 1.35")
	}
}
