package tcp

import (
	"context"
	"net"
	"os"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"

	"github.com/pbft-go/pbft/internal/base/testhook"
)

// This file paces gRPC's attempts to connect.
//
// If thousands of clients in one process dial at once, their handshakes all advance so slowly that they time out, and
// the retries keep it that way. Attempts to reach the same address therefore take turns, and the time spent waiting for
// a turn does not count against them.

const (
	// attemptTimeout bounds one attempt, including its handshakes.
	attemptTimeout = 10 * time.Second
	// queueTimeout bounds an attempt together with the wait for its turn.
	queueTimeout = 10 * time.Minute

	// maxAttempts is the number of attempts that may be under way to one address.
	maxAttempts = 16
	// failurePause is how long a failed dial keeps its turn. It limits what a server that is down can cost a crowd.
	failurePause = 200 * time.Millisecond

	// reconnectFirst and reconnectMost bound the exponential backoff between the attempts of one connection. gRPC's
	// default maximum, two minutes, would isolate a restarted replica for that long.
	reconnectFirst = 100 * time.Millisecond
	reconnectMost  = 2 * time.Second
)

// Backoff returns the option that sets the timeout of an attempt, and the pauses between attempts.
func Backoff() grpc.DialOption { return connectWithin(attemptTimeout) }

func connectWithin(timeout time.Duration) grpc.DialOption {
	return grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: reconnectFirst, Multiplier: 1.6, Jitter: 0.2, MaxDelay: reconnectMost},
		MinConnectTimeout: timeout,
	})
}

// DialInTurn returns the options that make a connection take turns with all others in this process that have them. They
// must come after Backoff.
func DialInTurn() []grpc.DialOption {
	// gRPC uses an HTTP proxy only if it does the dialling itself.
	proxied := os.Getenv("HTTPS_PROXY") != "" || os.Getenv("https_proxy") != ""
	if proxied || testhook.Dialer() != nil {
		return nil
	}
	return shared.options()
}

// DialPause waits before a call on conn is repeated, and reports false if ctx has ended. While the server is
// unreachable, gRPC keeps redialling on its own, and the pause ends as soon as it succeeds.
func DialPause(ctx context.Context, conn grpc.ClientConnInterface, d time.Duration) bool {
	pause, cancel := context.WithTimeout(ctx, d)
	defer cancel()

	if c, ok := conn.(stateful); ok && c.GetState() == connectivity.TransientFailure {
		c.WaitForStateChange(pause, connectivity.TransientFailure)
	} else {
		<-pause.Done()
	}
	return ctx.Err() == nil
}

// stateful is the part of grpc.ClientConn that reports its state.
type stateful interface {
	GetState() connectivity.State
	WaitForStateChange(ctx context.Context, from connectivity.State) bool
}

var shared = newDialer(new(net.Dialer).DialContext)

type dialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

// A dialer keeps a queue for each address, so that a server that never answers holds up no other.
type dialer struct {
	connect dialFunc

	mu     sync.Mutex
	queues map[string]*queue
}

type queue struct {
	turns   chan struct{} // turns holds one element for each attempt that is under way.
	members int           // members also counts the attempts that are waiting. The dialer's mutex guards it.
}

func newDialer(connect dialFunc) *dialer {
	return &dialer{connect: connect, queues: map[string]*queue{}}
}

func (d *dialer) options() []grpc.DialOption {
	return []grpc.DialOption{connectWithin(queueTimeout), grpc.WithContextDialer(d.dial)}
}

// dial begins an attempt once its turn has come. gRPC cancels ctx when the handshakes have succeeded or failed.
func (d *dialer) dial(ctx context.Context, addr string) (net.Conn, error) {
	endTurn, err := d.awaitTurn(ctx, addr)
	if err != nil {
		return nil, err
	}

	deadline := time.Now().Add(attemptTimeout)
	attempt, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()

	conn, err := d.connect(attempt, "tcp", addr)
	if err != nil {
		time.AfterFunc(failurePause, endTurn)
		return nil, err
	}

	// Setting a deadline fails only if the connection is closed, which gRPC finds out for itself.
	_ = conn.SetDeadline(deadline)
	context.AfterFunc(ctx, func() {
		_ = conn.SetDeadline(time.Time{})
		endTurn()
	})
	return conn, nil
}

func (d *dialer) awaitTurn(ctx context.Context, addr string) (endTurn func(), err error) {
	q := d.join(addr)
	select {
	case q.turns <- struct{}{}:
	case <-ctx.Done():
		d.leave(addr)
		return nil, ctx.Err()
	}

	return func() {
		<-q.turns
		d.leave(addr)
	}, nil
}

func (d *dialer) join(addr string) *queue {
	d.mu.Lock()
	defer d.mu.Unlock()

	q := d.queues[addr]
	if q == nil {
		q = &queue{turns: make(chan struct{}, maxAttempts)}
		d.queues[addr] = q
	}
	q.members++
	return q
}

func (d *dialer) leave(addr string) {
	d.mu.Lock()
	defer d.mu.Unlock()

	q := d.queues[addr]
	q.members--
	if q.members == 0 {
		delete(d.queues, addr)
	}
}
