package ingress

import (
	"io"
	"net"

	"golang.org/x/net/http2"
)

// frameHeader is the size of a frame's header: three bytes of length, the type, the flags and the stream.
const frameHeader = 9

// replaying is a connection that first replays what a peeker has read from it. It also removes the acknowledgements of
// settings that are left over from that time, because either end would take one too many for an error.
type replaying struct {
	net.Conn

	// Only Read uses these fields.
	first   []byte // first is delivered before anything else is read.
	owed    bool   // owed is set until the caller's first acknowledgement has been removed.
	header  []byte // header is the part of the next frame's header that has arrived.
	payload int    // payload is the number of bytes before that header.

	// Only Write uses these fields.
	answered int    // answered is the number of the server's acknowledgements that have yet to be removed.
	unsent   []byte // unsent is the beginning of a frame.
}

// parseHeader returns the size of a frame's payload, and whether the frame acknowledges settings.
func parseHeader(h []byte) (payload int, acknowledges bool) {
	payload = int(h[0])<<16 | int(h[1])<<8 | int(h[2])
	isAck := http2.FrameType(h[3]) == http2.FrameSettings && http2.Flags(h[4]).Has(http2.FlagSettingsAck)
	return payload, isAck && payload == 0
}

// Read implements net.Conn.
func (c *replaying) Read(p []byte) (int, error) {
	if c.owed && len(c.first) == 0 && c.payload == 0 {
		if err := c.readHeader(); err != nil {
			return 0, err
		}
	}

	switch {
	case len(c.first) > 0:
		n := copy(p, c.first)
		c.first = c.first[n:]
		if len(c.first) == 0 {
			c.first = nil // An empty slice would keep the buffer alive.
		}
		return n, nil
	case c.owed:
		n, err := c.Conn.Read(p[:min(len(p), c.payload)])
		c.payload -= n
		return n, err
	}
	return c.Conn.Read(p)
}

// readHeader reads the header of the next frame, and leaves it in c.first unless it is the one to remove.
func (c *replaying) readHeader() error {
	rest := make([]byte, frameHeader-len(c.header))
	n, err := io.ReadFull(c.Conn, rest)
	c.header = append(c.header, rest[:n]...)
	if err != nil {
		return err
	}

	payload, acknowledges := parseHeader(c.header)
	if acknowledges {
		c.owed = false
	} else {
		c.first = c.header
		c.payload = payload
	}
	c.header = nil
	return nil
}

// Write implements net.Conn.
func (c *replaying) Write(p []byte) (int, error) {
	if c.answered == 0 {
		return c.Conn.Write(p)
	}

	var out []byte
	c.unsent = append(c.unsent, p...)
	for c.answered > 0 && len(c.unsent) >= frameHeader {
		payload, acknowledges := parseHeader(c.unsent)
		size := frameHeader + payload
		if len(c.unsent) < size {
			break
		}

		if acknowledges {
			c.answered--
		} else {
			out = append(out, c.unsent[:size]...)
		}
		c.unsent = c.unsent[size:]
	}

	if c.answered == 0 {
		out = append(out, c.unsent...)
		c.unsent = nil
	}
	if len(out) > 0 {
		if _, err := c.Conn.Write(out); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}
