package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
)

// A client's first answer takes handshakes and several round trips, which are no part of what a request costs. They
// also compete for the CPU with the clients that are already busy, so a crowd that connected under its own load would
// still be connecting long after the warm-up. So the load begins only once every client has had an answer.

// startPatience is how long starting may go without any client getting its first answer. It does not bound the total,
// which grows with the number of clients.
const startPatience = 30 * time.Second

// start gets one answer for each client id. Its progress is shown on stderr.
func (l *load) start(stderr io.Writer) error {
	bar := newProgress(stderr, "starting", int64(len(l.workers)))
	defer func() { _ = bar.Finish() }()

	ctx, cancel := context.WithCancel(l.ctx)
	defer cancel()
	giveUp := time.AfterFunc(startPatience, cancel)
	defer giveUp.Stop()

	// The buffer lets the remaining clients finish after an early return.
	outcomes := make(chan error, len(l.workers))
	for _, x := range l.workers {
		l.wg.Go(func() { outcomes <- x.firstRequest(ctx) })
	}

	for started := range len(l.workers) {
		if err := <-outcomes; err != nil {
			return l.startError(started, ctx.Err() != nil, err)
		}
		giveUp.Reset(startPatience)
		_ = bar.Add(1) // An error here does not affect the benchmark.
	}
	return nil
}

// startError explains the failure of a first request, after the given number of clients have had their answers.
func (l *load) startError(started int, gaveUp bool, err error) error {
	if l.ctx.Err() != nil {
		return context.Cause(l.ctx)
	}
	if errors.As(err, new(*pbftclient.RefusedError)) {
		return err
	}

	// The error is not wrapped, because the exit code should not describe the outcome of this one request.
	progress := fmt.Sprintf("%d of %d client ids have started%s", started, len(l.workers), l.o.inSeries())
	if gaveUp {
		return fmt.Errorf(`%s, and no request was answered within %v; check the cluster with "pbft status": %s`,
			progress, startPatience, err.Error())
	}
	return fmt.Errorf("%s, and the first request of another has failed: %s", progress, err.Error())
}

// firstRequest makes one request, and waits for its answer.
//
// It avoids Session.Start, because a context that can end would make the client check its calls more often for the rest
// of its life, at a cost that the benchmark would then measure.
func (x *worker) firstRequest(ctx context.Context) (err error) {
	switch m := x.l.o.micro; {
	case m != nil && m.result > 0:
		err = x.storeValue(ctx, m.result)
	case x.ops.readsUnordered():
		_, err = x.s.Read(ctx, x.ops.next(nil))
	default:
		err = x.firstWrite(ctx)
	}
	return err
}

// firstWrite fails if kv refuses the workload's operation, since the load would then measure only refusals.
func (x *worker) firstWrite(ctx context.Context) error {
	op := x.ops.next(nil)
	r, err := x.s.Submit(ctx, op)
	if err != nil || !kvop.IsRefusal("kv", op, r.Value) {
		return err
	}

	if app, err := private.Of(x.s).Client().Application(ctx); app != "kv" {
		return err
	}
	if x.ops.kind == "log" {
		return errors.New("the application kv refuses the operations of the workload log; pass --workload kv-put")
	}
	return fmt.Errorf("the store answered %.100q; if this client may write only in a space, pass its prefix as --prefix",
		r.Value)
}

// storeValue stores the value that the client's operations read.
func (x *worker) storeValue(ctx context.Context, size int) error {
	o := x.l.o
	value := letters(rand.New(rand.NewPCG(o.seed, 0)), size)
	op := fmt.Appendf(nil, "put %s %s", o.microKey(x.index), value)

	r, err := x.s.Submit(ctx, op)
	if err == nil && !r.Gone && string(r.Value) != "OK" {
		err = fmt.Errorf("the cluster answered %.100q, want OK", r.Value)
	}
	if err != nil {
		return fmt.Errorf("storing the values of %d bytes that --workload %s reads: %w", size, o.workload, err)
	}
	return nil
}
