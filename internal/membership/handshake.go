package membership

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
)

// replicaTLS is TLS for a connection to a replica. It records how long the handshake takes: that is
// one round trip, and it is known before the first call is answered.
type replicaTLS struct {
	credentials.TransportCredentials
	took *atomic.Int64
}

func (t replicaTLS) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	began := time.Now()
	conn, info, err := t.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		return nil, nil, err
	}
	t.took.Store(int64(time.Since(began)))
	return &eagerConn{Conn: conn, preface: emptySettings}, info, nil
}

func (t replicaTLS) Clone() credentials.TransportCredentials {
	return replicaTLS{t.TransportCredentials.Clone(), t.took}
}

// emptySettings is an HTTP/2 SETTINGS frame that changes nothing.
const emptySettings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"

// An eagerConn saves a round trip on a new connection.
//
// HTTP/2 lets a client send requests right after the TLS handshake (RFC 9113, section 3.4), but gRPC
// waits for the server's first SETTINGS frame, to make sure that the server speaks HTTP/2. Here the
// handshake has already shown that, so the connection begins with an empty frame of its own. The
// server's settings apply when they arrive, and a replica ignores the extra acknowledgment.
type eagerConn struct {
	net.Conn
	preface string // preface is the part of emptySettings that has not been read yet.
}

func (c *eagerConn) Read(p []byte) (int, error) {
	if c.preface == "" {
		return c.Conn.Read(p)
	}
	n := copy(p, c.preface)
	c.preface = c.preface[n:]
	return n, nil
}
