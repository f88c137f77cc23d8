//go:build !quick

package liar_test

import (
	"bytes"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/metrics"
	"runtime/pprof"
	"sync"
	"time"

	"github.com/pbft-go/pbft/client/internal/liar"
)

const (
	// heapBound limits what the two Go clients of a trial keep. Each may hold 32 MiB of the liar's unconfirmed
	// messages. The rest is for those that wait to be read, or that belong to a call in progress.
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

// scenery matches the functions of the replicas, the liar and the network, which share the heap with the clients.
var scenery = regexp.MustCompile(`pbft/server/(gateway|replica|internal/(consensus|driver|execution|storage|` +
	`transport))|/pebble|testing/liar\.|testport\.\(\*conn\)|grpc\.\(\*Server\)`)

// kept estimates, from the runtime's profile, the size of the live objects that the scenery has not allocated.
func kept() (total int) {
	runtime.GC()
	runtime.GC() // The first cycle only marks the buffers in pools as unused.

	var records []runtime.MemProfileRecord
	n, complete := runtime.MemProfile(nil, false)
	for !complete {
		records = make([]runtime.MemProfileRecord, 2*n)
		n, complete = runtime.MemProfile(records, false)
	}

	for _, r := range records[:n] {
		if r.InUseObjects() == 0 || isScenery(r.Stack()) {
			continue
		}
		size := float64(r.InUseBytes()) / float64(r.InUseObjects())
		sampled := 1 - math.Exp(-size/float64(runtime.MemProfileRate))
		total += int(float64(r.InUseBytes()) / sampled)
	}
	return total
}

func isScenery(stack []uintptr) bool {
	for frames, more := runtime.CallersFrames(stack), true; more; {
		var f runtime.Frame
		if f, more = frames.Next(); scenery.MatchString(f.Function) {
			return true
		}
	}
	return false
}

// watchHeap measures what the Go clients keep, until the trial ends. It returns the function that judges the peak.
func (x *trial) watchHeap() (judge func()) {
	if plan := liar.PlanOf(x.seed); plan[liar.Pad]+plan[liar.Flood]+plan[liar.Junk] == 0 {
		return func() {} // The other lies add up to far less than the bound.
	}

	before, peak := kept(), 0
	var profile bytes.Buffer
	var watching sync.WaitGroup
	watching.Go(func() {
		for measured := heap(); x.ctx.Err() == nil; {
			// The simulated clock advances only when all goroutines are blocked, so the clients have handled all that has
			// arrived. While the liar is still sending, they also have parts of messages that they have yet to see.
			sent := x.liar.Sent()
			time.Sleep(quiet)

			// Measuring is slow, so it waits until enough has been allocated to make a difference.
			measured = min(measured, heap())
			if x.liar.Sent() > sent || heap()-measured < heapBound/2 {
				continue
			}

			if grown := kept() - before; grown > peak {
				peak = grown
				profile.Reset()
				x.fail("profiling the heap", pprof.WriteHeapProfile(&profile))
			}
			measured = heap()
		}
	})

	return func() {
		watching.Wait()
		x.t.Logf("the clients have kept up to %d MiB", peak>>20)
		if peak > heapBound {
			x.t.Errorf("MEMORY: the clients have kept %d MiB, but the bound is %d MiB; -artifacts saves a profile",
				peak>>20, heapBound>>20)
			x.check(os.WriteFile(filepath.Join(x.t.ArtifactDir(), "heap.pprof"), profile.Bytes(), 0o600))
		}
	}
}
