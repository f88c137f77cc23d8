package bench

import (
	"context"
	"errors"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/wait"
)

// worker is one client of the load. Its goroutine submits requests. The replies arrive on the client library's
// goroutines, which put each request's place back on the free channel.
type worker struct {
	l      *load
	s      *pbftclient.Session
	index  int // position among all the clients of the load
	shard  *shard
	ops    *workload
	places int
	free   chan *place        // free holds the unused places, and has room for all of them.
	calls  []*pbftclient.Call // the calls that are waiting to be submitted together
}

// place is a slot for a request in flight. Places and their buffers are reused, so that
// a request does not allocate.
type place struct {
	pbftclient.Call
	worker *worker
	from   time.Time // the time from which the request's latency is measured
	buf    []byte    // buffer for the operation; unused if the workload has a fixed one
}

func newWorker(l *load, s *pbftclient.Session, index int) *worker {
	o := l.o
	x := &worker{
		l: l, s: s, index: index, shard: &l.shards[index%shards], ops: newWorkload(o, index),
		places: share(o.outstanding, o.clients, index),
	}
	x.free = make(chan *place, x.places)
	for range x.places {
		p := &place{worker: x, buf: make([]byte, 0, o.size)}
		p.Done = p.answered
		x.free <- p
	}
	return x
}

// share splits total as evenly as possible into the given number of parts, and returns the size of the part at index.
func share(total, parts, index int) int { return (total + parts - 1 - index) / parts }

// answered records the outcome of a request and frees its place. The client library calls it, so it must not block.
func (p *place) answered(*pbftclient.Call) {
	x := p.worker
	err := p.Err
	if err == nil {
		err = x.l.o.micro.check(&p.Result)
	}
	x.shard.record(p.from, err)
	if err != nil && errors.As(err, new(*pbftclient.RefusedError)) {
		x.l.stop(err) // All other requests would be refused as well.
	}
	x.free <- p
}

// run submits requests until the load stops, and then waits for those in flight.
func (x *worker) run(at time.Time) {
	if rate := x.l.o.rate; rate > 0 {
		x.runOpen(at, rate)
	} else {
		x.runClosed()
	}
	for range x.places - len(x.calls) {
		<-x.free
	}
}

// add creates the next request.
func (x *worker) add(p *place, from time.Time) {
	p.from = from
	p.Op = x.ops.next(p.buf)
	p.Read = x.ops.readsUnordered()
	x.calls = append(x.calls, &p.Call)
}

// submit sends the new requests. They have no deadline: the client is closed at the end
// of the load.
func (x *worker) submit() {
	if len(x.calls) > 0 {
		x.s.Start(context.Background(), x.calls...)
		x.calls = x.calls[:0]
	}
}

// runClosed sends a request for each reply (closed loop).
func (x *worker) runClosed() {
	p := <-x.free
	for ; x.l.ctx.Err() == nil; p = <-x.free {
		now := time.Now()
		x.add(p, now)
		for range len(x.free) {
			x.add(<-x.free, now)
		}
		x.submit()
	}
	x.free <- p
}

// runOpen sends requests at a fixed rate (open loop), which is the total for all clients. If no place is free, a
// request waits for one, and the wait counts towards its latency.
func (x *worker) runOpen(at time.Time, rate float64) {
	due := at.Add(time.Duration(float64(x.index) / rate * float64(time.Second)))
	every := time.Duration(float64(x.l.o.clients) / rate * float64(time.Second))
	for ; ; due = due.Add(every) {
		early := time.Until(due)
		if early > 0 || len(x.free) == 0 {
			x.submit() // Send what has accumulated before waiting.
		}
		if early > 0 && !wait.Sleep(x.l.ctx, early) {
			return
		}
		select {
		case <-x.l.ctx.Done():
			return
		case p := <-x.free:
			x.add(p, due)
		}
	}
}
