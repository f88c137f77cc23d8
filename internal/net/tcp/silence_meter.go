package tcp

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// slowUplink is the rate that an upload is assumed to reach, in bytes per second.
	slowUplink = 16 << 10
	// smallUpload is the number of bytes whose transfer takes no time worth mentioning.
	smallUpload = 4 << 10
	// maxUpload bounds the time that is allowed for an upload. By then, gRPC's keepalive has reached its own verdict.
	maxUpload = 20 * time.Second
)

// A SilenceMeter counts the bytes on the successive sockets of one gRPC client. It sits below TLS, so that even a part
// of a large message is a sign of life. The zero value is ready to use, and a SilenceMeter is safe for concurrent use.
type SilenceMeter struct {
	received   atomic.Int64
	unanswered atomic.Int64 // unanswered counts the bytes that were written since the last ones arrived.
	latest     atomic.Pointer[meteredConn]

	mu                     sync.Mutex
	uploadBegan, uploadEnd time.Time
}

// Wrap returns a connection whose bytes are counted.
func (m *SilenceMeter) Wrap(c net.Conn) net.Conn { return &meteredConn{Conn: c, meter: m} }

// Received returns the number of bytes that have arrived so far.
func (m *SilenceMeter) Received() int64 { return m.received.Load() }

// Uploading reports whether a slow uplink could still be busy with what has been written. A ping would wait behind
// those bytes, whereas a new connection would not.
func (m *SilenceMeter) Uploading() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Now().Before(m.uploadEnd)
}

// HangUp closes the socket on which bytes last arrived. Unlike gRPC and TLS, it does not wait to say goodbye.
func (m *SilenceMeter) HangUp() {
	if c := m.latest.Load(); c != nil {
		_ = c.Close() // It may be closed already.
	}
}

type meteredConn struct {
	net.Conn
	meter *SilenceMeter
}

func (c *meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.meter.received.Add(int64(n))
		c.meter.unanswered.Store(0)
		c.meter.latest.Store(c)
	}
	return n, err
}

func (c *meteredConn) Write(p []byte) (int, error) {
	c.meter.noteWrite(int64(len(p)))
	return c.Conn.Write(p)
}

// noteWrite postpones the end of the upload. Bytes that are soon followed by an answer do not add up, or a busy client
// on a fast link would always seem to be uploading.
func (m *SilenceMeter) noteWrite(bytes int64) {
	total := m.unanswered.Add(bytes)
	if total <= smallUpload {
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if total-bytes <= smallUpload {
		m.uploadBegan = time.Now()
	}

	end := m.uploadBegan.Add(min(time.Duration(total)*(time.Second/slowUplink), maxUpload))
	if end.After(m.uploadEnd) {
		m.uploadEnd = end
	}
}
