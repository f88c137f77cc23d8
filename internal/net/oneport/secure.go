package oneport

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/base/phrase"
)

// tlsFirstByte is the first byte of a TLS connection (RFC 8446, section 5.1). HTTP and gRPC never start with it.
const tlsFirstByte = 0x16

// useHTTPS is the response to a plaintext HTTP request on a TLS port.
const useHTTPS = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n" +
	phrase.SpeaksTLS + ": use https\n"

var errPlaintext = errors.New("received plaintext on a TLS port")

// secure performs the TLS handshake, or tells a plaintext client to use TLS.
func (m *Mux) secure(raw net.Conn, e *entry) (net.Conn, error) {
	first := make([]byte, len(preface))
	if _, err := io.ReadFull(raw, first); err != nil {
		return nil, err
	}

	if first[0] == tlsFirstByte {
		c, err := m.options.Secure(&handshaking{Conn: &replaying{Conn: raw, first: first}, entry: e})
		m.report.handshakeEnded(raw, err)
		return c, err
	}

	m.report.refused(raw, RefusedProtocol, cmp.Or(checkPlaintext(first), errPlaintext))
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

// These are the parts of HTTP/2 that refuseHTTP2 needs.
const (
	wholePreface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

	// A frame's header holds three bytes of length, and then the type, the flags and the stream.
	frameHeaderSize = 9
	frameTypeOffset = 3

	frameHeaders  = 1
	frameSettings = 4
	frameGoAway   = 7
)

// connectionFrame returns a frame that belongs to no stream. The payload must be shorter than 256 bytes.
func connectionFrame(frameType byte, payload string) []byte {
	header := [frameHeaderSize]byte{0, 0, byte(len(payload)), frameType}
	return append(header[:], payload...)
}

// refuseHTTP2 speaks HTTP/2 (RFC 9113) until the client's first call, and returns a frame that makes that call fail.
// Only then does a gRPC client show the explanation to its user.
func refuseHTTP2(raw net.Conn) (answer []byte, err error) {
	if _, err := raw.Write(connectionFrame(frameSettings, "")); err != nil {
		return nil, err
	}
	if _, err := io.CopyN(io.Discard, raw, int64(len(wholePreface)-len(preface))); err != nil {
		return nil, err
	}

	// A call begins with a HEADERS frame.
	header := make([]byte, frameHeaderSize)
	for header[frameTypeOffset] != frameHeaders {
		if _, err := io.ReadFull(raw, header); err != nil {
			return nil, err
		}
		length := int64(header[0])<<16 | int64(header[1])<<8 | int64(header[2])
		if _, err := io.CopyN(io.Discard, raw, length); err != nil {
			return nil, err
		}
	}

	const allStreams, inadequateSecurity = "\x7f\xff\xff\xff", "\x00\x00\x00\x0c"
	return connectionFrame(frameGoAway, allStreams+inadequateSecurity+phrase.SpeaksTLS), nil
}

// maxPlaintext is the number of bytes of a plaintext request that are drained before the connection is closed.
const maxPlaintext = 1 << 20

// PeerCertificates returns the certificates that the client presented, or nil if the connection does not use TLS.
func (c *conn) PeerCertificates() []*x509.Certificate {
	if secure, ok := c.Conn.(*replaying).Conn.(*tls.Conn); ok {
		return secure.ConnectionState().PeerCertificates
	}
	return nil
}

// UnderTLS returns the connection that Options.Secure has given to crypto/tls, or nil if there is no TLS.
func (c *conn) UnderTLS() net.Conn {
	if secure, ok := c.Conn.(*replaying).Conn.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return nil
}

// replaying is a connection that first replays the bytes that were read in order to classify it.
type replaying struct {
	net.Conn
	first []byte
}

// Read implements net.Conn.
func (c *replaying) Read(p []byte) (int, error) {
	if len(c.first) > 0 {
		n := copy(p, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.Conn.Read(p)
}
