package tcp

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
)

// A network has a server that begins ten handshakes a second, and one at the address "frozen" that never answers.
type network struct {
	*bufconn.Listener
	t       *testing.T
	dialer  *dialer
	backlog chan net.Conn
	down    atomic.Bool
	dials   atomic.Int64
}

func newNetwork(t *testing.T) *network {
	n := &network{Listener: bufconn.Listen(1 << 10), t: t, backlog: make(chan net.Conn, 1<<16)}
	n.dialer = newDialer(n.connect)

	go func() {
		defer close(n.backlog)
		for conn, err := n.Listener.Accept(); err == nil; conn, err = n.Listener.Accept() {
			n.backlog <- conn
		}
	}()
	server := grpc.NewServer()
	go func() { _ = server.Serve(n) }()

	t.Cleanup(func() {
		server.Stop()
		time.Sleep(time.Minute)

		n.dialer.mu.Lock()
		defer n.dialer.mu.Unlock()
		if left := len(n.dialer.queues); left > 0 {
			t.Errorf("%d queues are left after all connections were closed", left)
		}
	})
	return n
}

func (n *network) Accept() (net.Conn, error) {
	time.Sleep(100 * time.Millisecond)
	if conn, ok := <-n.backlog; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (n *network) connect(ctx context.Context, _, addr string) (net.Conn, error) {
	n.dials.Add(1)
	switch {
	case addr == "frozen":
		conn, _ := net.Pipe()
		return conn, nil
	case n.down.Load():
		return nil, errors.New("connection refused")
	}
	return n.DialContext(ctx)
}

func (n *network) crowd(size int, addr string) (all []*grpc.ClientConn) {
	options := append(n.dialer.options(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	for range size {
		conn, err := grpc.NewClient("passthrough:///"+addr, options...)
		if err != nil {
			n.t.Fatal(err)
		}
		n.t.Cleanup(func() { _ = conn.Close() })

		conn.Connect()
		all = append(all, conn)
	}
	return all
}

func wantState(t *testing.T, all []*grpc.ClientConn, want connectivity.State) {
	t.Helper()
	for i, conn := range all {
		if got := conn.GetState(); got != want {
			t.Fatalf("connection %d is %v, want %v", i, got, want)
		}
	}
}

func TestACrowdConnectsWithoutWastingAHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		crowd := n.crowd(300, "busy")
		time.Sleep(31 * time.Second)

		wantState(t, crowd, connectivity.Ready)
		if dials := n.dials.Load(); dials != 300 {
			t.Errorf("300 connections took %d dials", dials)
		}
	})
}

func TestANewcomerWaitsOnlyForThoseThatCameBeforeIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.crowd(50, "busy")
		synctest.Wait()
		newcomer := n.crowd(1, "busy")
		synctest.Wait()
		n.crowd(200, "busy")

		// The server needs 5.1 s for the newcomer and those ahead of it, and 25 s for everybody.
		time.Sleep(6 * time.Second)
		wantState(t, newcomer, connectivity.Ready)
	})
}

func TestAServerThatIsDownCostsACrowdLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.down.Store(true)
		crowd := n.crowd(300, "busy")
		time.Sleep(5 * time.Second)
		if dials := n.dials.Load(); dials > 500 {
			t.Errorf("got %d dials in five seconds, want at most 500", dials)
		}

		n.down.Store(false)
		time.Sleep(33 * time.Second)
		wantState(t, crowd, connectivity.Ready)
	})
}

func TestAFrozenServerTimesOutAndHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		stuck := n.crowd(maxAttempts, "frozen")
		synctest.Wait()

		other := n.crowd(1, "busy")
		time.Sleep(time.Second)
		wantState(t, other, connectivity.Ready)

		time.Sleep(attemptTimeout)
		wantState(t, stuck, connectivity.TransientFailure)
	})
}
