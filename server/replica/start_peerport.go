package replica

import (
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"
)

// peerPort keeps the peer port open across epochs, and lets successive transports accept its connections.
type peerPort struct {
	net.Listener
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// acceptPause is how long to wait after Accept fails, for example because too many files are open.
const acceptPause = 100 * time.Millisecond

// run accepts connections until the port is closed.
func (p *peerPort) run(log *slog.Logger) {
	for {
		c, err := p.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			log.Warn("cannot accept a connection on the peer port", "err", err)
			time.Sleep(acceptPause)
			continue
		}

		// Between two transports, the connection waits here for the next one.
		select {
		case p.conns <- c:
		case <-p.closed:
			_ = c.Close()
		}
	}
}

// Close implements net.Listener.
func (p *peerPort) Close() error {
	p.once.Do(func() { close(p.closed) })
	return p.Listener.Close()
}

// listener returns a listener for one transport. Closing it leaves the port open.
func (p *peerPort) listener() net.Listener {
	return &sharedListener{peerPort: p, stopped: make(chan struct{})}
}

type sharedListener struct {
	*peerPort
	stopped chan struct{}
	stop    sync.Once
}

// Accept implements net.Listener.
func (l *sharedListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.stopped:
	case <-l.closed:
	}
	return nil, net.ErrClosed
}

// Close implements net.Listener.
func (l *sharedListener) Close() error {
	l.stop.Do(func() { close(l.stopped) })
	return nil
}
