package etcdproxy

import (
	"runtime"
	"slices"
)

const (
	// Processing at least bulkEvents events counts as bulk work. Encoding that many takes about a millisecond.
	bulkEvents = 4096
	// A response with at least hugeEvents events or pairs is huge.
	hugeEvents = 16 * bulkEvents
	// chunkSize is the number of elements that a goroutine processes before it yields.
	chunkSize = 4096
)

// bulkWork is a semaphore that confines the work on large watch responses to half of the proxy's threads. While all
// threads are busy, the Go runtime polls the network and preempts goroutines only every 10 ms, and a small call would
// wait that long at each of its many steps.
type bulkWork chan struct{}

func newBulkWork() bulkWork { return make(bulkWork, max(1, runtime.GOMAXPROCS(0)/2)) }

// do calls work, which processes the given number of events and must not block. Bulk work first waits for its turn.
func (b bulkWork) do(events int, work func()) {
	if events < bulkEvents {
		work()
		return
	}
	b <- struct{}{}
	work()
	<-b
	runtime.Gosched() // The garbage collector may be occupying the other threads.
}

// A stepCounter makes a long loop yield its thread every chunkSize steps. Otherwise, if no other thread is free, a
// small call waits 10 to 20 ms for preemption each time it needs to run.
type stepCounter int

func (c *stepCounter) step() {
	if *c++; *c%chunkSize == 0 {
		runtime.Gosched()
	}
}

// yielding wraps a comparison function, so that sorting a long slice with it yields the thread regularly.
func yielding[T any](compare func(a, b T) int) func(a, b T) int {
	var steps stepCounter
	return func(a, b T) int {
		steps.step()
		return compare(a, b)
	}
}

// appendPages appends the pages to all. If it has to grow all, it leaves room for further pages.
//
// The runtime cannot preempt append, the clearing in slices.Grow, or a loop that does nothing but copy memory. A
// garbage collection at the same time would stall all callers, so appendPages uses make, and yields between chunks.
func appendPages[T any](all []T, pages ...[]T) []T {
	size := len(all)
	for _, page := range pages {
		size += len(page)
	}
	if size > cap(all) {
		pages = slices.Insert(pages, 0, all)
		all = make([]T, 0, max(size, len(all)+len(all)/2))
	}
	for _, page := range pages {
		for chunk := range slices.Chunk(page, chunkSize) {
			if all = append(all, chunk...); len(all) >= chunkSize {
				runtime.Gosched()
			}
		}
	}
	return all
}
