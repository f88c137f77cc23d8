package door

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/base/platform"
)

// A proxy stops in three steps, so that no call fails:
//
//  1. It reports that it is not ready, and asks HTTP callers not to reuse their connections, but serves as before. A
//     load balancer that checks its health sends the calls elsewhere.
//  2. It refuses new connections. Any other balancer now turns to the next proxy, which is safe even for a write
//     without a number, because nothing has been sent.
//  3. It stops its servers, which finish the calls in progress.

const (
	// StopDelay is the default length of the first step.
	StopDelay = time.Second
	// StopTimeout bounds the last step. It allows for a view change, and fits into the 30 seconds that Kubernetes grants.
	StopTimeout = 15 * time.Second

	// backlogTime bounds the wait for a moment at which no connection is waiting to be accepted.
	backlogTime = time.Second
	// firstCallTime is how long a new connection may take to bring its first call.
	firstCallTime = time.Second
)

// ErrStopping is the reason why a proxy that has been told to stop is not ready.
var ErrStopping = errors.New("the proxy is stopping")

// A drainable is a listener that can refuse new connections without its server noticing. The server would drop the
// connections whose first calls it has not read yet.
type drainable struct {
	net.Listener
	accepted atomic.Pointer[time.Time] // accepted is the time of the latest connection.

	refusing atomic.Bool
	closed   chan struct{}
	once     sync.Once
}

// newDrainable takes ownership of ln.
func newDrainable(ln net.Listener) *drainable {
	d := &drainable{Listener: ln, closed: make(chan struct{})}
	d.accepted.Store(new(time.Time))
	return d
}

// Accept implements net.Listener. After drain, it blocks until Close is called.
func (d *drainable) Accept() (net.Conn, error) {
	conn, err := d.Listener.Accept()
	if err == nil {
		d.accepted.Store(new(time.Now()))
	} else if d.refusing.Load() {
		<-d.closed
	}
	return conn, err
}

// Close implements net.Listener.
func (d *drainable) Close() error {
	d.once.Do(func() { close(d.closed) })
	return d.refuse()
}

func (d *drainable) refuse() error {
	if d.refusing.Swap(true) {
		return nil
	}
	return d.Listener.Close()
}

// drain takes the first two steps of a stop, unless delay is 0. The proxy must already report that it is not ready.
func drain(delay time.Duration, listeners []*drainable) {
	if delay == 0 {
		return
	}
	time.Sleep(delay)

	var all sync.WaitGroup
	for _, d := range listeners {
		all.Go(d.drain)
	}
	all.Wait()
}

func (d *drainable) drain() {
	// Closing a listener resets the connections that the kernel has not handed over yet. Their callers may have sent a
	// write, and cannot know that it was never read.
	began := time.Now()
	for platform.HasBacklog(d.Listener) && time.Since(began) < backlogTime {
		time.Sleep(time.Millisecond)
	}

	_ = d.refuse() // Nothing can be done about an error.
	time.Sleep(time.Until(d.accepted.Load().Add(firstCallTime)))
}
