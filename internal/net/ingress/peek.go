package ingress

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	// frameTime is how long a frame may take once it has begun. Between two frames, a connection may be idle for ever.
	frameTime = 5 * time.Second
	// maxPrelude bounds what is kept of the frames before the first call, and maxPeeked also allows for its headers.
	maxPrelude = 4 << 10
	maxPeeked  = 128 << 10
	// farewellTime is how long a caller that is sent away has to read the notice.
	farewellTime = 250 * time.Millisecond

	// These are HTTP/2's initial limits on a frame and on the table of headers (RFC 9113, section 6.5.2).
	maxFrame    = 16 << 10
	headerTable = 4 << 10

	// forwardedFor is the header by which an ingress gives itself away.
	forwardedFor = "X-Forwarded-For"
)

var errLongPrelude = errors.New("too much was sent before the first call")

// A peeker stands in for the server of an HTTP/2 connection until the first call shows which one that is.
type peeker struct {
	conn    net.Conn
	frames  *http2.Framer
	read    []byte // read holds what the server must see.
	inFrame bool

	// owed is set until the caller has acknowledged the peeker's settings, and answered counts the caller's settings that
	// the peeker has acknowledged.
	owed     bool
	answered int
}

// peek reads an HTTP/2 connection up to its first call, and reports whether it may carry anything other than gRPC. It
// returns a connection that begins again from the start. If it fails, or ctx ends first, it closes the connection.
func peek(ctx context.Context, conn net.Conn) (rewound net.Conn, isMixed bool, err error) {
	p := &peeker{conn: conn, owed: true}
	p.frames = http2.NewFramer(conn, p)
	p.frames.SetMaxReadFrameSize(maxFrame)
	p.frames.MaxHeaderListSize = maxPeeked
	p.frames.ReadMetaHeaders = hpack.NewDecoder(headerTable, nil)

	// Here and below, a deadline can fail only if the connection is broken, which the next read finds out.
	interrupted := make(chan struct{})
	keep := context.AfterFunc(ctx, func() {
		_ = conn.SetDeadline(time.Now())
		close(interrupted)
	})

	isMixed, err = p.awaitCall(ctx)
	if !keep() {
		<-interrupted
		err = ctx.Err()
	}
	if err != nil {
		p.sendAway()
		return nil, false, err
	}

	_ = conn.SetDeadline(time.Time{})
	return &replaying{Conn: conn, first: p.read, owed: p.owed, answered: p.answered}, isMixed, nil
}

// awaitCall does the work of peek.
func (p *peeker) awaitCall(ctx context.Context) (isMixed bool, err error) {
	// gRPC's clients make no call until they have the server's settings, and the real ones follow a round trip later.
	// Without a limit in these, the server would reset most of a burst of calls. Neither server's own limit is lower.
	_ = p.conn.SetDeadline(time.Now().Add(frameTime))
	limit := http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: maxStreams}
	if err := p.frames.WriteSettings(limit); err != nil {
		return false, err
	}
	if _, err := io.CopyN(io.Discard, p, int64(len(http2.ClientPreface))); err != nil {
		return false, err
	}

	for len(p.read) <= maxPrelude {
		// The check comes second, because the new deadline may have replaced that of an interruption.
		p.inFrame = false
		_ = p.conn.SetDeadline(time.Time{})
		if err := ctx.Err(); err != nil {
			return false, err
		}

		before := len(p.read)
		frame, err := p.frames.ReadFrame()
		if errors.As(err, new(http2.StreamError)) { // Either server can refuse a malformed call.
			return true, nil
		}
		if err != nil {
			return false, err
		}

		if call, ok := frame.(*http2.MetaHeadersFrame); ok {
			return !isDirectGRPC(call), nil
		}
		if err := p.answer(frame, before); err != nil {
			return false, err
		}
	}
	return false, errLongPrelude
}

// answer replies to a frame that cannot wait for the first call. The frame begins at the given offset in p.read.
func (p *peeker) answer(frame http2.Frame, offset int) error {
	switch frame := frame.(type) {
	case *http2.SettingsFrame:
		if !frame.IsAck() {
			p.answered++
			return p.frames.WriteSettingsAck()
		}
		p.read = p.read[:offset]
		p.owed = false
	case *http2.PingFrame:
		p.read = p.read[:offset]
		if !frame.IsAck() {
			return p.frames.WritePing(true, frame.Data)
		}
	}
	return nil
}

// Read reads from the connection, and keeps a copy.
func (p *peeker) Read(b []byte) (int, error) {
	if len(p.read)+len(b) > maxPeeked {
		return 0, errLongPrelude
	}

	n, err := p.conn.Read(b)
	p.read = append(p.read, b[:n]...)
	if n > 0 && !p.inFrame {
		p.inFrame = true
		_ = p.conn.SetDeadline(time.Now().Add(frameTime))
	}
	return n, err
}

// sendAway closes the connection. It first says that no call was served, so that one on its way may be repeated.
func (p *peeker) sendAway() {
	defer p.conn.Close()

	_ = p.conn.SetDeadline(time.Now().Add(farewellTime))
	if p.frames.WriteGoAway(0, http2.ErrCodeNo, nil) == nil {
		_, _ = io.Copy(io.Discard, p.conn) // Closing a connection with unread data resets it, and the notice could be lost.
	}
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
