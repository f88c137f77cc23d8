package execution

import (
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/replica/cputime"
)

// resultBytesPerUS is the rate at which results are copied, hashed and sent, which happens after they have been timed.
const resultBytesPerUS = 256

// A stopwatch attributes the time of a batch to the owners of its requests.
type stopwatch struct {
	clock     func() int64 // clock is nil if costs are not measured.
	began     int64
	ops, size int // These are the number and the size of the results that have been accounted for.
}

// MeasureCosts makes the engine report Executed.Costs, using a monotonic clock in microseconds. Costs affect neither
// results nor the state.
func (e *Engine) MeasureCosts(clock func() int64) {
	e.watch.clock = clock
	e.run.results.Notify(e.timeOperations)
}

func (w *stopwatch) start() {
	if w.clock != nil {
		w.began = w.clock()
		w.ops = 0
		w.size = 0
	}
}

// timeOperations runs after each result. It reads the clock only when the next operation is another client's.
func (e *Engine) timeOperations() {
	w, ops, n := &e.watch, e.run.batch.Ops, e.run.results.Len()
	if n == 1 && len(e.run.batch.Timers) > 0 {
		w.start() // The first client must not pay for the timers.
	}
	if n > len(ops) || (n < len(ops) && ops[n].Client == ops[n-1].Client) {
		return
	}
	bytes := 0
	for _, op := range ops[w.ops:n] {
		bytes += len(op.Data)
	}
	w.began -= int64(e.run.results.Size()-w.size) / resultBytesPerUS
	e.charge(ops[n-1].Client, n-w.ops, bytes)
	w.ops, w.size = n, e.run.results.Size()
}

// charge attributes the time since the last reading of the clock to a client's owner.
func (e *Engine) charge(client string, requests, bytes int) {
	w := &e.watch
	costs := &e.out.Executed.Costs
	if w.clock == nil {
		return
	}
	if owner := request.OwnerOf(client); len(*costs) == 0 || (*costs)[len(*costs)-1].Owner != owner {
		*costs = append(*costs, cputime.Cost{Owner: owner})
	}
	c, now := &(*costs)[len(*costs)-1], w.clock()
	c.Requests += requests
	c.Bytes += bytes
	c.Took = c.Took + now - w.began
	w.began = now
}
