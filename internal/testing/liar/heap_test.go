//go:build !quick

package liar_test

import (
	"bytes"
	"os"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"runtime/pprof"
	"sync"
	"time"

	"github.com/pbft-go/pbft/internal/testing/liar"
)

const (
	// heapBound limits how much the live heap may grow. Each of the two Go clients may keep 32 MiB of the liar's
	// unconfirmed messages. The rest is for those that wait to be read, and for the growth of the replicas.
	heapBound = (2*32 + 64) << 20

	// quiet exceeds a round trip of the simulated network. A sender that is silent for this long has nothing in transit.
	quiet = 3 * time.Millisecond
)

// heap returns the size of all objects, including garbage.
func heap() int {
	sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(sample)
	return int(sample[0].Value.Uint64())
}

func liveHeap() int {
	runtime.GC()
	runtime.GC() // The first cycle only marks the buffers in pools as unused.
	return heap()
}

// watchHeap measures what the Go clients keep, until the trial ends. It returns the function that judges the peak.
func (x *trial) watchHeap() (judge func()) {
	if plan := liar.PlanOf(x.seed); plan[liar.Pad]+plan[liar.Flood]+plan[liar.Junk] == 0 {
		return func() {} // The other lies add up to far less than the bound.
	}

	before, peak := liveHeap(), 0
	var profile bytes.Buffer
	var watching sync.WaitGroup
	watching.Go(func() {
		for x.ctx.Err() == nil {
			// The simulated clock advances only when all goroutines are blocked, so the clients have handled all that has
			// arrived. While the liar is still sending, the heap also holds its buffers and those of the network.
			sent := x.liar.Sent()
			time.Sleep(quiet)

			// A collection is slow, so it is worth its time only if it may show a breach, or a much worse one.
			if x.liar.Sent() > sent || heap()-before <= max(heapBound, peak+peak/4) {
				continue
			}
			if grown := liveHeap() - before; grown > peak {
				peak = grown
				profile.Reset()
				x.fail("profiling the heap", pprof.WriteHeapProfile(&profile))
			}
		}
	})

	return func() {
		watching.Wait()
		x.t.Log("DEBUG peak", peak>>20)
		if peak > heapBound {
			x.t.Errorf("MEMORY: the live heap has grown by %d MiB, but the bound is %d MiB; -artifacts keeps its profile",
				peak>>20, heapBound>>20)
			x.check(os.WriteFile(filepath.Join(x.t.ArtifactDir(), "heap.pprof"), profile.Bytes(), 0o600))
		}
	}
}
