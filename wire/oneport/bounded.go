package oneport

import (
	"fmt"
	"net"
)

// maxHandshake bounds what a client may send during its handshake. TLS would accept 256 KiB of
// certificates from anybody, parse them, and keep them for as long as the connection lasts.
const maxHandshake = 32 << 10

var errLongHandshake = fmt.Errorf("the TLS handshake is longer than %d bytes", maxHandshake)

// boundHandshake returns secure with a limit of maxHandshake.
func boundHandshake(secure func(net.Conn) (net.Conn, error)) func(net.Conn) (net.Conn, error) {
	return func(raw net.Conn) (net.Conn, error) {
		b := &bounded{Conn: raw, left: maxHandshake}
		c, err := secure(b)
		b.lifted = true
		return c, err
	}
}

// bounded is a connection that yields a limited number of bytes until its limit is lifted.
type bounded struct {
	net.Conn
	left   int
	lifted bool
}

// Read implements net.Conn.
func (b *bounded) Read(p []byte) (int, error) {
	if b.lifted {
		return b.Conn.Read(p)
	}
	if b.left == 0 {
		return 0, errLongHandshake
	}
	n, err := b.Conn.Read(p[:min(len(p), b.left)])
	b.left -= n
	return n, err
}
