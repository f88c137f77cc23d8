package testport

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"runtime/debug"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/base/testhook"
)

// hangAfter is the fake time after which a simulated test is considered hung. Package synctest cannot detect this by
// itself, because a replica's clock keeps ticking.
const hangAfter = 10 * time.Minute

// Simulate runs f on the fake clock of testing/synctest, with an in-memory network. The clock advances only while all
// of the test's goroutines are blocked, so timeouts take no real time, and they expire in the same way however fast the
// machine is.
//
// Every port reserved with the T that is passed to f is an in-memory port. Clients and replicas connect to these ports
// automatically; the test itself must use Dial or Transport. A loop that waits for something must sleep or use the
// network, or else the clock stands still. Nothing in f may look up a host name, because the resolver's state is shared
// by the whole process.
func Simulate(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	SimulateAt(t, time.Time{}, f)
}

// SimulateAt is like Simulate, but first advances the fake clock, which begins in the year 2000, to the given time.
func SimulateAt(t *testing.T, start time.Time, f func(t *testing.T)) {
	t.Helper()
	testhook.SetDialer(Dial)
	Bubble(t, func(t *testing.T) {
		time.Sleep(time.Until(start))
		simulated.Store(t, true)
		watchdog := time.AfterFunc(hangAfter, func() {
			debug.SetTraceback("all")
			panic(fmt.Sprintf("%s has not ended after %v of simulated time", t.Name(), hangAfter))
		})
		t.Cleanup(func() {
			watchdog.Stop()
			simulated.Delete(t)
			// The clock stops when the test ends, so goroutines that are still closing
			// their connections need their time now.
			time.Sleep(time.Minute)
		})
		f(t)
	})
}

// simulated is the set of tests that run in Simulate.
var simulated sync.Map

// In-memory ports lie below the range from which kernels choose ports, so that Dial can tell the two kinds apart.
const firstMemoryPort, lastMemoryPort = 2000, 9999

// memory holds the reserved ports of all simulated tests.
var memory = struct {
	sync.Mutex
	ports map[int]*listener // The listener is nil while nothing listens on the port.
	paths map[int]*path
	turn  int // turn counts the ports tried so far, so that a port is not reused soon.
}{ports: map[int]*listener{}, paths: map[int]*path{}}

// reserveInMemory reserves the given in-memory port, or any free one if port is 0.
func reserveInMemory(t testing.TB, port int) (int, error) {
	memory.Lock()
	defer memory.Unlock()
	const count = lastMemoryPort - firstMemoryPort + 1
	for tries := 0; port == 0 && tries < count; tries++ {
		next := firstMemoryPort + memory.turn%count
		memory.turn++
		if _, taken := memory.ports[next]; !taken {
			port = next
		}
	}
	if _, taken := memory.ports[port]; taken || port == 0 {
		return 0, syscall.EADDRINUSE
	}
	memory.ports[port] = nil
	memory.paths[port] = &path{}
	t.Cleanup(func() {
		memory.Lock()
		defer memory.Unlock()
		delete(memory.ports, port)
		delete(memory.paths, port)
	})
	return port, nil
}

// portOf returns the port of an address, or 0 if it has none.
func portOf(addr string) int {
	_, text, _ := net.SplitHostPort(addr)
	port, _ := strconv.Atoi(text)
	return port
}

// listenInMemory listens on a port that was reserved in memory.
func listenInMemory(addr string) (net.Listener, error) {
	memory.Lock()
	defer memory.Unlock()
	port := portOf(addr)
	switch ln, reserved := memory.ports[port]; {
	case !reserved:
		return nil, fmt.Errorf("listen on %s: the port was not reserved", addr)
	case ln != nil && !ln.isClosed():
		return nil, fmt.Errorf("listen on %s: %w", addr, syscall.EADDRINUSE)
	}
	ln := newListener(port)
	memory.ports[port] = ln
	return ln, nil
}

// Dial connects to addr, which may be an in-memory port or a real one.
func Dial(ctx context.Context, addr string) (net.Conn, error) {
	port := portOf(addr)
	memory.Lock()
	via := memory.paths[port]
	memory.Unlock()
	if via == nil {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	if err := via.handshake(ctx); err != nil {
		return nil, err
	}
	memory.Lock()
	ln := memory.ports[port]
	memory.Unlock()
	if ln != nil {
		if c := ln.connect(via); c != nil {
			return c, nil
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: loopback(port), Err: syscall.ECONNREFUSED}
}

// Transport returns an HTTP transport that connects with Dial. It keeps no idle connections,
// which would outlive the test or the server.
func Transport() *http.Transport {
	return &http.Transport{
		DialContext:       func(ctx context.Context, _, addr string) (net.Conn, error) { return Dial(ctx, addr) },
		DisableKeepAlives: true,
	}
}
