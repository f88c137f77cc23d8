package mirror

import (
	"context"
	"iter"
	"sync"
)

// A fetched is the next page of a source, or the error with which that has ended.
type fetched[P any] struct {
	page P
	err  error
}

// readAhead fetches each page while the receiver handles the one before. The receiver must stop at the first error,
// and must call stop in any case.
func readAhead[P any](
	ctx context.Context, source func(context.Context) iter.Seq2[P, error],
) (pages <-chan fetched[P], stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	next := make(chan fetched[P])
	stopped := make(chan struct{})

	// The end of ctx must not end the sending, because the receiver learns of it from the source's error.
	var fetching sync.WaitGroup
	fetching.Go(func() {
		for page, err := range source(ctx) {
			select {
			case next <- fetched[P]{page: page, err: err}:
			case <-stopped:
				return
			}
		}
	})

	return next, func() {
		close(stopped)
		cancel()
		fetching.Wait()
	}
}
