package pbft

import (
	"context"
	"errors"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
)

// worker is one client of the load. Its goroutine submits requests. Replies arrive on
// goroutines of the client library, which free the request's place.
type worker struct {
	l      *load
	s      *pbftclient.Session
	index  int // among all clients
	shard  *shard
	ops    *workload
	places int
	free   chan *place        // has room for all places
	calls  []*pbftclient.Call // to submit together
}

// place is a slot for a request in flight. Places and their buffers are reused, so that
// a request does not allocate.
type place struct {
	pbftclient.Call
	worker *worker
	from   time.Time // start of the latency
	buf    []byte    // of the operation, unless that is always the same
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

// share returns the size of part index if total is split into equal parts.
func share(total, parts, index int) int { return (total + parts - 1 - index) / parts }

// answered is called by the client library and must not block.
func (p *place) answered(*pbftclient.Call) {
	x, err := p.worker, p.Err
	if err == nil {
		err = x.l.o.micro.check(&p.Result)
	}
	x.shard.record(time.Since(p.from), err)
	if err != nil && errors.As(err, new(*pbftclient.RefusedError)) {
		x.l.stop(err) // all other requests would fail as well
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
	p.from, p.Op, p.Read = from, x.ops.next(p.buf), x.ops.kind == "kv-get"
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

// runOpen sends requests at a fixed rate (open loop), which the clients share. If there is
// no free place, a request waits for one, and its latency includes the wait.
func (x *worker) runOpen(at time.Time, rate float64) {
	due := at.Add(time.Duration(float64(x.index) / rate * float64(time.Second)))
	every := time.Duration(float64(x.l.o.clients) / rate * float64(time.Second))
	for ; ; due = due.Add(every) {
		early := time.Until(due)
		if early > 0 || len(x.free) == 0 {
			x.submit() // it has to wait now
		}
		if early > 0 && wait(x.l.ctx, early) != nil {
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
