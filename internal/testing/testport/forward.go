package testport

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// A Forwarder passes the connections to a port of its own on to other addresses, on the real network or in memory. It
// stands for a load balancer, or for a path that can be cut.
type Forwarder struct {
	Addr string

	connections atomic.Int64
	dropping    atomic.Bool
	path        atomic.Pointer[forwarding]
}

// A forwarding is the time until the next call of Reset.
type forwarding struct {
	ctx   context.Context //nolint:containedctx // it closes the connections
	reset context.CancelFunc
}

// Forward starts a Forwarder, which calls choose for each connection, one call at a time. It stops when the test ends.
func Forward(t testing.TB, choose func() string) *Forwarder {
	ln := Listen(t)
	f := &Forwarder{Addr: ln.Addr().String()}
	f.Mend()

	var running sync.WaitGroup
	running.Go(func() {
		for {
			near, err := ln.Accept()
			if err != nil {
				return
			}

			f.connections.Add(1)
			to := choose()
			running.Go(func() { f.connect(f.path.Load().ctx, near, to) })
		}
	})
	t.Cleanup(func() {
		ln.Close()
		f.Reset()
		running.Wait()
	})
	return f
}

// Connections returns the number of connections that have been opened so far.
func (f *Forwarder) Connections() int { return int(f.connections.Load()) }

// Drop stops all traffic until Mend is called, without telling either end.
func (f *Forwarder) Drop() { f.dropping.Store(true) }

// Reset closes all connections, including the new ones until Mend is called.
func (f *Forwarder) Reset() { f.path.Load().reset() }

// Mend lets traffic pass again. What Drop has held back arrives late, as it does with TCP.
func (f *Forwarder) Mend() {
	f.dropping.Store(false)
	if old := f.path.Load(); old == nil || old.ctx.Err() != nil {
		ctx, reset := context.WithCancel(context.Background())
		f.path.Store(&forwarding{ctx: ctx, reset: reset})
	}
}

func (f *Forwarder) connect(ctx context.Context, near net.Conn, to string) {
	defer near.Close()
	if ctx.Err() != nil {
		return
	}
	far, err := Dial(ctx, to)
	if err != nil {
		return
	}

	var copies sync.WaitGroup
	defer copies.Wait()
	defer near.Close()
	defer far.Close()

	ctx, end := context.WithCancel(ctx)
	defer end()

	for _, ends := range [][2]net.Conn{{near, far}, {far, near}} {
		copies.Go(func() {
			defer end()
			f.carry(ctx, ends[0], ends[1])
		})
	}
	<-ctx.Done()
}

func (f *Forwarder) carry(ctx context.Context, from, to net.Conn) {
	buffer := make([]byte, 16<<10)
	for {
		n, err := from.Read(buffer)
		for f.dropping.Load() && ctx.Err() == nil {
			time.Sleep(100 * time.Millisecond)
		}
		if err != nil {
			return
		}
		if _, err := to.Write(buffer[:n]); err != nil {
			return
		}
	}
}

// A Route leads one client to several servers.
type Route []*Forwarder

// NewRoute starts a Forwarder for each of the addresses.
func NewRoute(t testing.TB, addrs ...string) (r Route) {
	for _, addr := range addrs {
		r = append(r, Forward(t, func() string { return addr }))
	}
	return r
}

// Addrs returns the addresses that the client must dial.
func (r Route) Addrs() (addrs []string) {
	for _, f := range r {
		addrs = append(addrs, f.Addr)
	}
	return addrs
}

// Each applies a method, such as (*Forwarder).Drop, to all the forwarders.
func (r Route) Each(method func(*Forwarder)) {
	for _, f := range r {
		method(f)
	}
}
