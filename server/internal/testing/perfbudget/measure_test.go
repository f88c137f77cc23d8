//go:build !quick

package perfbudget

import (
	"runtime"
	"runtime/debug"
	"strconv"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// path is one stage of the work that every request causes.
type path interface {
	// prepare creates the inputs of the next batches.
	prepare(batches int)
	// handle does the path's work for the next batch. It fails the test if the result
	// is wrong.
	handle()
}

func (b *budget) run(p path, batches int) {
	p.prepare(batches)
	for range batches {
		p.handle()
	}
}

// measure brings the path into its steady state and returns what it allocates during one cycle. It measures on a
// single processor, with garbage collection turned off.
func (b *budget) measure(t *testing.T) (rise counts) {
	p := b.start(t)
	b.run(p, b.warm)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	p.prepare(1 + b.cycle)
	runtime.GC()
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	p.handle() // This refills the pools that the garbage collector emptied.
	before := allocated()
	for range b.cycle {
		p.handle()
	}
	after := allocated()
	for i := range rise {
		rise[i] = after[i] - before[i]
	}
	return rise
}

// counts holds a number of allocations and their total size.
type counts [2]uint64

// memory is a global variable so that the measurement does not allocate.
var memory runtime.MemStats

// allocated returns the number of allocations that the process has made, and their total size in bytes.
func allocated() counts {
	runtime.ReadMemStats(&memory)
	return counts{memory.Mallocs, memory.TotalAlloc}
}

// per returns a count per unit of work.
func per(count uint64, times int) float64 { return float64(count) / float64(times) }

func TestABatchAllocatesWithinItsBudget(t *testing.T) {
	longtest.Slow(t)
	for i := range budgets {
		b := &budgets[i]
		t.Run(b.path, func(t *testing.T) {
			if race {
				b.run(b.start(t), 2)
				t.Skip("the path works, but its allocations are not counted, because the race detector allocates too")
			}
			if strconv.IntSize != 64 {
				t.Skip("the budgets apply to 64-bit platforms")
			}
			rise := b.measure(t)
			report(t,
				cost{what: "allocations per batch", figure: per(rise[0], b.cycle), budget: b.allocations, slack: slackAllocations},
				cost{
					what: "bytes allocated per request", figure: per(rise[1], b.cycle*batchSize), budget: b.bytes, slack: slackBytes,
				})
		})
	}
}

func report(t *testing.T, costs ...cost) {
	t.Helper()
	for _, c := range costs {
		t.Logf("%s: %.2f, budget %g", c.what, c.figure, c.budget)
		if err := c.check(); err != nil {
			t.Error(err)
		}
	}
}

// BenchmarkPaths measures the time of the same paths.
func BenchmarkPaths(b *testing.B) {
	for i := range budgets {
		budget := &budgets[i]
		b.Run(budget.path, func(b *testing.B) {
			p := budget.start(b)
			budget.run(p, budget.warm)
			b.ReportAllocs()
			b.ResetTimer()
			for done := 0; done < b.N; {
				b.StopTimer()
				n := min(budget.cycle, b.N-done)
				p.prepare(n)
				b.StartTimer()
				for range n {
					p.handle()
				}
				done += n
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/batchSize, "ns/request")
		})
	}
}
