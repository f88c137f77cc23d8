package oneport

import "net"

// maxHandshake is the number of bytes that a client may send during its handshake. Without this limit, crypto/tls would
// accept 256 KiB of certificates from anybody, parse them, and keep them for as long as the connection lasts.
const maxHandshake = 32 << 10

var errLongHandshake = &LimitError{What: "bytes in a TLS handshake", Most: maxHandshake}

// boundHandshake wraps secure so that the handshake can read at most maxHandshake bytes.
func boundHandshake(secure func(net.Conn) (net.Conn, error)) func(net.Conn) (net.Conn, error) {
	return func(raw net.Conn) (net.Conn, error) {
		b := &bounded{Conn: raw, left: maxHandshake}
		c, err := secure(b)
		b.lifted = true
		return c, err
	}
}

// bounded is a connection from which only a limited number of bytes can be read until the limit is lifted.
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
