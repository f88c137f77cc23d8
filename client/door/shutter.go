package door

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
)

// shutterInterval is the time between two decisions on whether a Shutter should be open.
const shutterInterval = 100 * time.Millisecond

// A Shutter is a listener that can refuse connections for a while, without its server noticing. A refusal is the only
// sign of trouble that a load balancer without health checks understands.
type Shutter struct {
	addr   net.Addr
	listen func() (net.Listener, error)

	mu      sync.Mutex
	changed sync.Cond
	ln      net.Listener // ln is nil while connections are refused.
	closed  bool
}

// NewShutter returns an open Shutter. It calls listen now, and again whenever it reopens.
func NewShutter(listen func() (net.Listener, error)) (*Shutter, error) {
	ln, err := listen()
	if err != nil {
		return nil, err
	}

	s := &Shutter{addr: ln.Addr(), listen: listen, ln: ln}
	s.changed.L = &s.mu
	return s, nil
}

// Follow keeps the Shutter open exactly while problem returns nil. It returns when ctx ends.
func (s *Shutter) Follow(ctx context.Context, problem func() error, log *slog.Logger) {
	var failing bool
	for wait.Sleep(ctx, shutterInterval) {
		err := s.set(problem() == nil)
		if err != nil && !failing {
			log.Warn("cannot reopen a port, and will keep trying", "addr", s.addr, "err", err)
		}
		failing = err != nil
	}
}

func (s *Shutter) set(open bool) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case s.closed, open == (s.ln != nil):
	case open:
		s.ln, err = s.listen()
		s.changed.Broadcast()
	default:
		_ = s.ln.Close() // The port is released even if this fails.
		s.ln = nil
	}
	return err
}

// Accept implements net.Listener. It blocks while connections are refused.
func (s *Shutter) Accept() (net.Conn, error) {
	for {
		ln, err := s.awaitOpen()
		if err != nil {
			return nil, err
		}

		conn, err := ln.Accept()
		if err == nil || ln == s.current() {
			return conn, err
		}
	}
}

func (s *Shutter) awaitOpen() (net.Listener, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for s.ln == nil && !s.closed {
		s.changed.Wait()
	}
	if s.closed {
		return nil, net.ErrClosed
	}
	return s.ln, nil
}

func (s *Shutter) current() net.Listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ln
}

// Addr implements net.Listener.
func (s *Shutter) Addr() net.Addr { return s.addr }

// Close implements net.Listener.
func (s *Shutter) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	ln := s.ln
	s.ln = nil
	s.closed = true
	s.changed.Broadcast()

	if ln == nil {
		return nil
	}
	return ln.Close()
}

// SyscallConn implements syscall.Conn, so that drain can see the connections that are waiting to be accepted.
func (s *Shutter) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := s.current().(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}
