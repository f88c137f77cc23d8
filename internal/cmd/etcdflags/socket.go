package etcdflags

import (
	"bufio"
	"crypto/tls"
	"net"
	"sync"
)

// tlsHandshake is the first byte of a TLS connection. HTTP and gRPC never begin with it.
const tlsHandshake = 0x16

// An optionalTLS is a plain Unix socket that also serves callers who begin a TLS handshake. Release 0.5 required TLS on
// every socket of a proxy with certificates, and the clients that were set up for it must keep working.
type optionalTLS struct {
	net.Listener
	config *tls.Config
}

func (l optionalTLS) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}

	// The choice waits for the first read, so that a silent caller does not hold up the others.
	choose := sync.OnceValue(func() net.Conn {
		conn := bufferedConn{Conn: raw, in: bufio.NewReader(raw)}
		if first, err := conn.in.Peek(1); err == nil && first[0] == tlsHandshake {
			return tls.Server(conn, l.config)
		}
		return conn
	})
	return &undecidedConn{Conn: raw, chosen: choose}, nil
}

type undecidedConn struct {
	net.Conn
	chosen func() net.Conn
}

func (c *undecidedConn) Read(b []byte) (int, error)  { return c.chosen().Read(b) }
func (c *undecidedConn) Write(b []byte) (int, error) { return c.chosen().Write(b) }

type bufferedConn struct {
	net.Conn
	in *bufio.Reader
}

func (c bufferedConn) Read(b []byte) (int, error) { return c.in.Read(b) }
