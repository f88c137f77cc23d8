package oneport

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/base/refusal"
)

// handshake is the first byte of a TLS connection (RFC 8446, section 5.1). HTTP and gRPC never start with it.
const handshake = 0x16

const tellsTLS = "this port speaks TLS"

// useHTTPS is the response to a plaintext HTTP request on a TLS port.
const useHTTPS = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n" +
	tellsTLS + ": use https\n"

var errPlaintext = errors.New("received plaintext on a TLS port")

// secure performs the TLS handshake, or tells a plaintext client to use TLS.
func (m *Mux) secure(raw net.Conn, e *entry) (net.Conn, error) {
	first := make([]byte, len(preface))
	if _, err := io.ReadFull(raw, first); err != nil {
		return nil, err
	}
	if first[0] == handshake {
		c, err := m.options.Secure(&handshaking{Conn: &again{Conn: raw, first: first}, entry: e})
		m.report.handshakeEnded(raw, err)
		return c, err
	}
	m.report.refused(raw, refusal.Protocol, errPlaintext)
	answer := []byte(useHTTPS)
	if bytes.Equal(first, preface) {
		var err error
		answer, err = refuseHTTP2(raw)
		if err != nil {
			return nil, err
		}
	}
	if _, err := raw.Write(answer); err != nil {
		return nil, err
	}
	// Closing a connection with unread data resets it, and the answer could be lost.
	if half, ok := raw.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, raw, maxPlaintext)
	}
	return nil, errPlaintext
}

// handshaking is a connection that records in its entry whether the handshake is waiting for the client or the server.
type handshaking struct {
	net.Conn
	entry    *entry
	answered atomic.Bool
}

// Read implements net.Conn.
func (c *handshaking) Read(p []byte) (int, error) {
	if !c.answered.Load() {
		c.entry.served.Store(false)
		defer c.entry.served.Store(true)
	}
	return c.Conn.Read(p)
}

// Write implements net.Conn.
func (c *handshaking) Write(p []byte) (int, error) {
	if !c.answered.Swap(true) {
		c.entry.answered.Store(new(time.Now()))
	}
	return c.Conn.Write(p)
}

// refuseHTTP2 speaks HTTP/2 (RFC 9113) until the client's first call, and returns a frame that makes that call fail.
// Only then does a gRPC client show the explanation to its user.
func refuseHTTP2(raw net.Conn) (answer []byte, err error) {
	const settings, headers, goAway = 4, 1, 7
	if _, err := raw.Write([]byte{0, 0, 0, settings, 0, 0, 0, 0, 0}); err != nil {
		return nil, err
	}
	if _, err := io.CopyN(io.Discard, raw, int64(len("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")-len(preface))); err != nil {
		return nil, err
	}
	frame := make([]byte, 9)
	for frame[3] != headers {
		if _, err := io.ReadFull(raw, frame); err != nil {
			return nil, err
		}
		if _, err := io.CopyN(io.Discard, raw, int64(frame[0])<<16|int64(frame[1])<<8|int64(frame[2])); err != nil {
			return nil, err
		}
	}
	const allStreams, inadequateSecurity = "\x7f\xff\xff\xff", "\x00\x00\x00\x0c"
	return append([]byte{0, 0, 8 + byte(len(tellsTLS)), goAway, 0, 0, 0, 0, 0},
		allStreams+inadequateSecurity+tellsTLS...), nil
}

// maxPlaintext is the number of bytes of a plaintext request that are drained before the connection is closed.
const maxPlaintext = 1 << 20

// PeerCertificates returns the certificates that the client presented, or nil if the connection does not use TLS.
func (c *conn) PeerCertificates() []*x509.Certificate {
	if secure, ok := c.Conn.(*again).Conn.(*tls.Conn); ok {
		return secure.ConnectionState().PeerCertificates
	}
	return nil
}

// UnderTLS returns the connection that Options.Secure has given to crypto/tls, or nil if there is no TLS.
func (c *conn) UnderTLS() net.Conn {
	if secure, ok := c.Conn.(*again).Conn.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return nil
}

// again is a connection that first replays the bytes that were read in order to classify it.
type again struct {
	net.Conn
	first []byte
}

// Read implements net.Conn.
func (c *again) Read(p []byte) (int, error) {
	if len(c.first) > 0 {
		n := copy(p, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.Conn.Read(p)
}
