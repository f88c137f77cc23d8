package ingress

import (
	"bytes"
	"io"
	"net"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	// peekTime is how long a connection may take to bring its first call. An ingress connects only when it has one, so a
	// connection that stays idle belongs to a gRPC client.
	peekTime = 5 * time.Second
	// maxPeeked bounds what is read meanwhile. It allows for a full window of data, and for the headers of many calls.
	maxPeeked = 128 << 10

	// These are HTTP/2's initial limits on a frame and on the table of headers (RFC 9113, section 6.5.2).
	maxFrame    = 16 << 10
	headerTable = 4 << 10

	// forwardedFor is the header by which an ingress gives itself away.
	forwardedFor = "X-Forwarded-For"
)

// peek reads an HTTP/2 connection up to its first call, and reports whether it may carry anything other than gRPC. It
// returns a connection that begins again from the start. Whatever is malformed is left for the gRPC server to refuse.
func peek(conn net.Conn) (rewound net.Conn, isMixed bool) {
	var read bytes.Buffer

	// An error here means that the connection is broken, which its server will find out.
	_ = conn.SetDeadline(time.Now().Add(peekTime))
	isMixed = readFirstCall(conn, &read)
	_ = conn.SetDeadline(time.Time{})

	return &replaying{Conn: conn, first: read.Bytes()}, isMixed
}

// readFirstCall does the work of peek, and appends to read what the server must see.
func readFirstCall(conn net.Conn, read *bytes.Buffer) (isMixed bool) {
	in := io.TeeReader(io.LimitReader(conn, maxPeeked), read)
	frames := http2.NewFramer(conn, in)
	frames.SetMaxReadFrameSize(maxFrame)
	frames.MaxHeaderListSize = maxPeeked
	frames.ReadMetaHeaders = hpack.NewDecoder(headerTable, nil)

	// gRPC's clients make no call until they have the server's settings. These change nothing, and the real ones follow.
	if frames.WriteSettings() != nil {
		return false
	}
	if _, err := io.CopyN(io.Discard, in, int64(len(http2.ClientPreface))); err != nil {
		return false
	}

	// The HTTP server would take the acknowledgement of those settings for an error, so it has to be removed.
	for acknowledged := false; !isMixed || !acknowledged; {
		before := read.Len()
		frame, err := frames.ReadFrame()
		if err != nil {
			return false
		}

		switch frame := frame.(type) {
		case *http2.SettingsFrame:
			if frame.IsAck() {
				read.Truncate(before)
				acknowledged = true
			}
		case *http2.MetaHeadersFrame:
			if !isMixed && isDirectGRPC(frame) {
				return false
			}
			isMixed = true
		case *http2.PingFrame:
			if !isMixed { // The caller may be waiting for the answer.
				return false
			}
		}
	}
	return true
}

// isDirectGRPC reports whether a call comes from a gRPC client itself.
func isDirectGRPC(call *http2.MetaHeadersFrame) (direct bool) {
	for _, field := range call.RegularFields() {
		if strings.EqualFold(field.Name, forwardedFor) {
			return false
		}
		if field.Name == "content-type" {
			direct = isGRPCType(field.Value)
		}
	}
	return direct
}

// replaying is a connection that first replays what has been read from it.
type replaying struct {
	net.Conn
	first []byte
}

// Read implements net.Conn.
func (c *replaying) Read(p []byte) (int, error) {
	if len(c.first) == 0 {
		return c.Conn.Read(p)
	}

	n := copy(p, c.first)
	c.first = c.first[n:]
	if len(c.first) == 0 {
		c.first = nil // An empty slice would keep the buffer alive.
	}
	return n, nil
}
