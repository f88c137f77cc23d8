package testport

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"slices"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// This file lets tests make the gRPC calls that no library would: ones whose request never ends, and ones whose
// response is never read.

// A RawGRPC is an HTTP/2 connection that lets the server send nothing but headers. It ignores the server's flow-control
// windows, so each request must fit into the window of a new stream. A RawGRPC is not safe for concurrent use.
//
// A server may close the connection at any time, so the methods ignore write errors. The next read fails too.
type RawGRPC struct {
	frames *http2.Framer
	calls  uint32
	unseen int // unseen counts the SETTINGS frames that the server has yet to acknowledge.
}

// NewRawGRPC starts HTTP/2 on c. The caller remains responsible for closing c.
func NewRawGRPC(c net.Conn) *RawGRPC {
	frames := http2.NewFramer(c, c)
	frames.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	_, _ = io.WriteString(c, http2.ClientPreface)
	_ = frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
	return &RawGRPC{frames: frames, unseen: 1}
}

// Begin starts a call with a message of the given size, and sends all but its last byte.
func (c *RawGRPC) Begin(method string, size int) {
	c.send(method, withLength(make([]byte, size))[:size+4])
}

// Call makes a call with one encoded message, and waits for the headers of the response. It reports whether the
// server now holds a response, which it does not if the call has failed or the connection is closed.
func (c *RawGRPC) Call(method string, message []byte) bool {
	id := c.send(method, withLength(message))
	_ = c.frames.WriteData(id, true, nil)
	for f := c.next(); f != nil; f = c.next() {
		switch h := f.Header(); {
		case h.StreamID != id:
		case h.Type == http2.FrameHeaders:
			return !h.Flags.Has(http2.FlagHeadersEndStream)
		case h.Type == http2.FrameRSTStream:
			return false
		}
	}
	return false
}

// IsOpen waits until the server has read everything that was sent, and reports whether the connection is still open.
func (c *RawGRPC) IsOpen() bool {
	_ = c.frames.WriteSettings() // A ping would do too, but gRPC closes a connection that sends many.
	c.unseen++
	for c.unseen > 0 {
		if c.next() == nil {
			return false
		}
	}
	return true
}

func withLength(message []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
}

// send opens a stream, sends data on it, and returns its id.
func (c *RawGRPC) send(method string, data []byte) uint32 {
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for _, f := range [][2]string{
		{":method", "POST"}, {":scheme", "http"}, {":path", method}, {":authority", "localhost"},
		{"content-type", "application/grpc"},
	} {
		_ = encoder.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]}) // Writing to a buffer cannot fail.
	}
	id := 2*c.calls + 1
	c.calls++
	_ = c.frames.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block.Bytes(), EndHeaders: true})
	for part := range slices.Chunk(data, 16<<10) {
		_ = c.frames.WriteData(id, false, part)
	}
	return id
}

// next returns the server's next frame, or nil if the connection is closed.
func (c *RawGRPC) next() http2.Frame {
	f, err := c.frames.ReadFrame()
	if err != nil {
		return nil
	}
	if settings, ok := f.(*http2.SettingsFrame); ok && settings.IsAck() {
		c.unseen--
	}
	return f
}
