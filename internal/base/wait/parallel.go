package wait

import (
	"cmp"
	"sync"
	"sync/atomic"
)

// This file spreads numbered tasks over several goroutines.

// ForEach calls f for every task from 0 to tasks-1, and returns when all calls have returned. The tasks are shared
// among the given number of workers, which are numbered from 0 so that each can have its own scratch space. Worker 0 is
// the calling goroutine.
func ForEach(workers, tasks int, f func(worker, task int)) {
	_ = TryEach(workers, tasks, func(worker, task int) error {
		f(worker, task)
		return nil
	})
}

// TryEach is like ForEach, but gives up once a task has failed. Tasks are taken in order and always completed, so the
// error is the one that a sequential loop would return, however the workers are scheduled.
func TryEach(workers, tasks int, f func(worker, task int) error) error {
	errs := make([]error, tasks)
	var taken atomic.Int64
	var failed atomic.Bool

	work := func(worker int) {
		for !failed.Load() {
			task := int(taken.Add(1)) - 1
			if task >= tasks {
				return
			}

			errs[task] = f(worker, task)
			if errs[task] != nil {
				failed.Store(true)
			}
		}
	}

	var others sync.WaitGroup
	for worker := 1; worker < min(workers, tasks); worker++ {
		others.Go(func() { work(worker) })
	}
	work(0)
	others.Wait()
	return cmp.Or(errs...)
}
