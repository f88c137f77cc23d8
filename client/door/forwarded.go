package door

import (
	"bytes"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"

	"github.com/pbft-go/pbft/internal/net/tcp"
)

// This file reads whom a balancer names as its caller. Anybody can forge that, so it serves only the access log.

const forwardedFor = "X-Forwarded-For"

// originOf returns the caller's address according to the PROXY line of the connection with the given local address. It
// returns nil if there was no such line.
func originOf(local net.Addr) []string {
	if a, ok := local.(announcedAddr); ok {
		return []string{a.origin}
	}
	return nil
}

// maxProxyLine is the limit in version 1 of HAProxy's PROXY protocol, in bytes.
const maxProxyLine = 107

// An announcing listener lets a connection begin with a line such as "PROXY TCP4 CALLER BALANCER PORT PORT". A balancer
// that passes gRPC through as TCP has no other way to name its caller.
type announcing struct{ net.Listener }

func (l announcing) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &announced{Conn: tcp.Quiet(conn)}, nil // Package oneport could no longer see that it is TCP.
}

type announced struct {
	net.Conn
	local atomic.Pointer[announcedAddr] // local is nil unless there was a line.

	// Only Read uses these fields.
	begun bool
	first []byte // first holds what was read in search of a line.
}

type announcedAddr struct {
	net.Addr
	origin string
}

func (c *announced) LocalAddr() net.Addr {
	if a := c.local.Load(); a != nil {
		return *a
	}
	return c.Conn.LocalAddr()
}

// Read looks for the line only now, so that the port's limits on silent connections apply.
func (c *announced) Read(p []byte) (int, error) {
	if !c.begun {
		c.begun = true
		if err := c.readLine(); err != nil {
			return 0, err
		}
	}

	if len(c.first) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.first)
	c.first = c.first[n:]
	return n, nil
}

func (c *announced) readLine() error {
	text := make([]byte, len("PRO"), maxProxyLine)
	if _, err := io.ReadFull(c.Conn, text); err != nil {
		return err
	}
	for bytes.HasPrefix(text, []byte("PRO")) && text[len(text)-1] != '\n' && len(text) < maxProxyLine {
		text = text[:len(text)+1]
		if _, err := io.ReadFull(c.Conn, text[len(text)-1:]); err != nil {
			return err
		}
	}

	if !bytes.HasPrefix(text, []byte("PROXY ")) || !bytes.HasSuffix(text, []byte("\r\n")) {
		c.first = text
		return nil
	}

	a := &announcedAddr{Addr: c.Conn.LocalAddr(), origin: "unknown"}
	if words := strings.Fields(string(text)); len(words) > 2 {
		a.origin = words[2]
	}
	c.local.Store(a)
	return nil
}

// CloseWrite lets package oneport finish its answer to plaintext at a port with TLS.
func (c *announced) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
