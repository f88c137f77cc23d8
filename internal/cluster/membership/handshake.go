package membership

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/net/tcp"
)

// measuring wraps a channel's credentials in order to measure the round trip during the handshake, so that it
// is known before the first call is answered. It also counts the bytes that arrive.
type measuring struct {
	credentials.TransportCredentials
	channel *channel
}

func (m measuring) ClientHandshake(
	ctx context.Context, addr string, raw net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	m.channel.hop.Store(int64(hopOf(raw)))
	began := time.Now()
	counted := m.channel.meter.Wrap(tcp.Quiet(raw))
	// For any other server name, a replica may present the certificate that it keeps for browsers.
	conn, info, err := m.TransportCredentials.ClientHandshake(ctx, keys.ServerName, counted)
	if _, secure := info.(credentials.TLSInfo); err != nil || !secure {
		return conn, info, err
	}
	m.channel.reached.Store(addr)
	m.channel.handshake.Store(int64(time.Since(began))) // TLS 1.3 takes one round trip
	return &eagerConn{Conn: conn, preface: emptySettings}, info, nil
}

func (m measuring) Clone() credentials.TransportCredentials {
	return measuring{TransportCredentials: m.TransportCredentials.Clone(), channel: m.channel}
}

// emptySettings is an HTTP/2 SETTINGS frame that changes nothing.
const emptySettings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"

// An eagerConn saves a round trip on a new connection.
//
// HTTP/2 lets a client send requests right after the TLS handshake (RFC 9113, section 3.4), but gRPC waits for
// the server's first SETTINGS frame, to make sure that the server speaks HTTP/2. Here the handshake has already
// shown that, so an eagerConn hands gRPC an empty SETTINGS frame as if the server had sent it.
//
// The server's real settings apply when they arrive. Until then the client keeps to HTTP/2's initial window,
// which is smaller than a replica's, and gRPC repeats the calls that exceed the server's limit on streams. A
// replica ignores the extra acknowledgement. Other HTTP/2 servers might not, but there can be no proxy in
// between, because the TLS connection ends at the holder of the replica's key.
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
