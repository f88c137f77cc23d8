package replica

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"

	"github.com/pbft-go/pbft/config"
)

// Every part of a replica is built for its configuration and its data. One that has never taken part has nothing to
// lose, so if either changes, a new replica takes its place within the same call to Run.

// errOrderedToFound ends the run of a replica whose data directory has just got the founding mark.
var errOrderedToFound = errors.New("it may now found its cluster")

// keepPorts lets a successor take over the ports of this replica. The listeners may come from an embedding program, in
// which case they could not be opened again.
func (r *Replica) keepPorts() {
	r.o.PublicListener = newKeptPort(r.o.PublicListener, &r.succeeded)
	r.o.PeerListener = newKeptPort(r.o.PeerListener, &r.succeeded)
}

// runAgain runs a new replica with the given file on the ports of this one, which has stopped without taking part.
func (r *Replica) runAgain(ctx context.Context, file *config.Config) error {
	o := r.o
	o.Config = file
	o.PublicListener = o.PublicListener.(*keptPort).multiListener
	o.PeerListener = o.PeerListener.(*keptPort).multiListener

	next, err := New(o)
	if err != nil {
		return err
	}
	return next.Run(ctx)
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
