package replica

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
)

// Every part of a replica is built for its configuration and its data. One that has never taken part has nothing to
// lose, so if either changes, a new replica takes its place within the same call to Run.

// errOrderedToFound ends the run of a replica whose data directory has just got the founding mark.
var errOrderedToFound = errors.New("it may now found its cluster")

// runAgain runs a new replica in the place of this one, which has stopped without taking part.
func runAgain(ctx context.Context, o Options) error {
	next, err := New(o)
	if err != nil {
		return err
	}
	return next.Run(ctx)
}

// keepPorts lets a successor take over the ports of a replica that waits for an order to found its cluster. The
// listeners may come from an embedding program, in which case they could not be opened again.
func (r *Replica) keepPorts() {
	r.o.PublicListener = newKeptPort(r.o.PublicListener, &r.succeeded)
	r.o.PeerListener = newKeptPort(r.o.PeerListener, &r.succeeded)
}

// runAsFounder runs a new replica on the ports of this one.
func (r *Replica) runAsFounder(ctx context.Context) error {
	o := r.o
	o.PublicListener = o.PublicListener.(*keptPort).multiListener
	o.PeerListener = o.PeerListener.(*keptPort).multiListener
	return runAgain(ctx, o)
}

// A keptPort is a listener whose port stays open after Close if there is a successor.
type keptPort struct {
	*multiListener
	succeeded *atomic.Bool
	ended     chan struct{}
	end       sync.Once
}

func newKeptPort(ln net.Listener, succeeded *atomic.Bool) *keptPort {
	port := newMultiListener([]net.Listener{ln})
	return &keptPort{multiListener: port, succeeded: succeeded, ended: make(chan struct{})}
}

func (p *keptPort) Accept() (net.Conn, error) {
	select {
	case a := <-p.accepted:
		return a.conn, a.err
	case <-p.ended:
		return nil, net.ErrClosed
	}
}

func (p *keptPort) Close() error {
	p.end.Do(func() { close(p.ended) })
	if p.succeeded.Load() {
		return nil
	}
	return p.multiListener.Close()
}
