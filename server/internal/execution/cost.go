package execution

import (
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

// resultBytesPerUS is the rate at which results are copied, hashed and sent, which happens after they have been timed.
const resultBytesPerUS = 256

// A stopwatch attributes the time of a batch to the owners of its requests.
type stopwatch struct {
	clock     func() int64 // clock is nil if costs are not measured.
	began     int64
	ops, size int // These are the number and the size of the results that have been accounted for.

	onResult func() // onResult is nil unless the owners are charged.
	timers   timerMeter
}

// MeasureCosts makes the engine report Executed.Costs and the time that timers take, using a monotonic clock in
// microseconds. Costs affect neither results nor the state.
func (e *Engine) MeasureCosts(clock func() int64) {
	e.watch.clock = clock

	// Without keys, names mean nothing.
	if e.cfg.Limits.Signed {
		e.watch.onResult = e.timeOperations
		e.run.results.Notify(e.watch.onResult)
	}
}

func (w *stopwatch) start() {
	if w.onResult != nil {
		w.began = w.clock()
		w.ops = 0
		w.size = 0
	}
}

// timeOperations runs after each result. It reads the clock only when the next operation is another client's.
func (e *Engine) timeOperations() {
	watch := &e.watch
	ops := e.run.batch.Ops
	done := e.run.results.Len()
	if done == 1 && len(e.run.batch.Timers) > 0 {
		watch.start() // The first client must not pay for the timers.
	}

	// A surplus result is a bug in the application, which applyOperations reports.
	sameClientFollows := done < len(ops) && ops[done].Client == ops[done-1].Client
	if done > len(ops) || sameClientFollows {
		return
	}

	bytes := 0
	for _, op := range ops[watch.ops:done] {
		bytes += len(op.Data)
	}

	// Moving the start back charges the client for the work that its results will cause later.
	watch.began -= int64(e.run.results.Size()-watch.size) / resultBytesPerUS
	e.charge(ops[done-1].Client, done-watch.ops, bytes)
	watch.ops = done
	watch.size = e.run.results.Size()
}

// charge attributes the time since the last reading of the clock to a client's owner.
func (e *Engine) charge(client string, requests, bytes int) {
	watch := &e.watch
	costs := &e.out.Executed.Costs
	if watch.onResult == nil {
		return
	}

	if owner := request.OwnerOf(client); len(*costs) == 0 || (*costs)[len(*costs)-1].Owner != owner {
		*costs = append(*costs, cputime.Cost{Owner: owner})
	}

	now := watch.clock()
	cost := &(*costs)[len(*costs)-1]
	cost.Requests += requests
	cost.Bytes += bytes
	cost.Took += now - watch.began
	watch.began = now
}
