package execution

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

func liveHeap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // The second collection empties the pools.
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// bytesHeldBy returns the memory that becomes free when an engine is no longer used.
func bytesHeldBy(e *Engine) int {
	with := liveHeap()
	*e = Engine{}
	return with - liveHeap()
}

func TestAStateNeedsTheSameMemoryHoweverItWasObtained(t *testing.T) {
	longtest.Slow(t)
	const stateBytes = 16 << 20
	for _, valueBytes := range []int{200, 3000} {
		h := newHost(t, persistConfig(), newKV)
		value := make([]byte, valueBytes)
		for k := range stateBytes / valueBytes {
			h.store.Put(fmt.Append(nil, "key", k), value)
		}
		h.save()

		empty := func() *Engine {
			cfg := h.cfg
			cfg.Self = 3
			e, err := New(cfg, kv.New())
			if err != nil {
				t.Fatal(err)
			}
			return e
		}

		fetched := empty()
		peers := &ring{t: t, sent: map[string]int{}, engines: []*Engine{h.Engine, h.Engine, h.Engine, fetched}}
		fetched.Install(peers.certificate(1), four)
		peers.run(1000)

		restored := empty()
		adoption := restored.Adopt()
		backup := h.OpenSnapshot(1)
		readAll(t, backup, adoption.Add)
		adoption.Done(backup.State())

		held := map[string]int{}
		for how, e := range map[string]*Engine{"loaded": opened(t, h), "fetched": fetched, "restored": restored} {
			if e.StateBytes() != h.StateBytes() {
				t.Fatalf("the %s state has %d bytes, want %d", how, e.StateBytes(), h.StateBytes())
			}
			held[how] = bytesHeldBy(e)
		}

		written := bytesHeldBy(h.Engine)
		t.Logf("values of %d bytes: written %d, %v", valueBytes, written, held)
		for how, size := range held {
			if size < stateBytes || size > written+stateBytes/10 {
				t.Errorf("with values of %d bytes, the %s state holds %d bytes, but the written one %d",
					valueBytes, how, size, written)
			}
		}
	}
}

func TestLargeResultsAreNotCopiedOverAndOver(t *testing.T) {
	const resultBytes, perBatch, batches = 4000, 512, 4
	l := newLab(t, kv.New(), func(c *Config) {
		c.ClientWindow = 1024
		c.MaxCachedResult = 4096
		c.ReplyBytes = 1 << 20
	})
	l.one("writer", 1, 1, "put k "+text(resultBytes))

	var number uint64
	read := func() {
		var ops []op
		for range perBatch {
			ops = append(ops, op{number, "get k"})
			number++
		}
		l.exec(group(t, "reader", 1, ops[:perBatch/2]...), group(t, "reader", 1, ops[perBatch/2:]...))
	}
	read()

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range batches {
		read()
	}
	runtime.ReadMemStats(&after)

	const most = 8
	if copies := float64(after.TotalAlloc-before.TotalAlloc) / (resultBytes * perBatch * batches); copies > most {
		t.Errorf("execution allocates %.1f times the size of its results, want at most %d", copies, most)
	}
}
