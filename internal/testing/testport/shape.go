package testport

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// A Link describes the network in front of an in-memory port.
type Link struct {
	// Delay is the one-way delay. Opening a connection takes twice as long, as it does with TCP.
	Delay time.Duration

	// BytesPerSecond limits each direction, for all connections to the port together. Zero means
	// no limit.
	BytesPerSecond int

	// Downlink, if not nil, carries what the port sends. Ports with the same Downlink share that direction's bandwidth.
	Downlink *Bottleneck
}

// A Bottleneck transmits data in the order in which it arrives. The zero value is ready to use.
type Bottleneck struct {
	mu        sync.Mutex
	busyUntil time.Time
}

// transmit queues a number of bytes, and returns when the last of them leaves. A rate of 0 means no limit.
func (b *Bottleneck) transmit(bytes, rate int) time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now := time.Now(); b.busyUntil.Before(now) {
		b.busyUntil = now
	}
	if rate > 0 {
		b.busyUntil = b.busyUntil.Add(time.Duration(bytes) * time.Second / time.Duration(rate))
	}
	return b.busyUntil
}

// Traffic counts what an in-memory port has carried since it was reserved.
type Traffic struct {
	Connections int
	In, Out     int // In is the number of bytes sent to the port, and Out the number sent from it.
}

// Shape puts an in-memory port behind a link. The link also applies to connections that are already open.
func Shape(t testing.TB, addr string, l Link) {
	t.Helper()
	p := pathOf(t, addr)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.link = l
}

// Forget makes the open connections to an in-memory port lose everything that is sent from now on, without telling
// either end, as a firewall does that has restarted. New connections work.
func Forget(t testing.TB, addr string) {
	t.Helper()
	pathOf(t, addr).restarts.Add(1)
}

// TrafficOf returns the traffic of an in-memory port.
func TrafficOf(t testing.TB, addr string) Traffic {
	t.Helper()
	p := pathOf(t, addr)
	p.mu.Lock()
	defer p.mu.Unlock()
	return Traffic{Connections: p.connections, In: p.in.bytes, Out: p.out.bytes}
}

func pathOf(t testing.TB, addr string) *path {
	t.Helper()
	memory.Lock()
	p := memory.paths[portOf(addr)]
	memory.Unlock()
	if p == nil {
		t.Fatalf("%s is not an in-memory port: reserve it inside Simulate", addr)
	}
	return p
}

// A path leads to one port. It outlives the port's listeners.
type path struct {
	restarts atomic.Int64 // restarts counts the calls of Forget.

	mu          sync.Mutex
	link        Link
	connections int
	in, out     lane
}

// A lane is one direction of a path.
type lane struct {
	bytes int
	own   Bottleneck
}

func (p *path) delay() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return cmp.Or(p.link.Delay, latency)
}

// handshake waits for as long as it takes to open a connection.
func (p *path) handshake(ctx context.Context) error {
	p.mu.Lock()
	delay := p.link.Delay
	p.mu.Unlock()
	if delay == 0 {
		return nil
	}
	select {
	case <-time.After(2 * delay):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// open returns the two directions of a new connection.
func (p *path) open() (up, down *pipe) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.connections++
	return newPipe(p, &p.in), newPipe(p, &p.out)
}

// carry sends a number of bytes on a lane, and returns when the last of them arrives.
func (p *path) carry(l *lane, bytes int) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	l.bytes += bytes
	b := &l.own
	if l == &p.out {
		b = cmp.Or(p.link.Downlink, b)
	}
	return b.transmit(bytes, p.link.BytesPerSecond).Add(cmp.Or(p.link.Delay, latency))
}
