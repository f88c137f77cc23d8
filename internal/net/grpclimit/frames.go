package grpclimit

import "encoding/binary"

const (
	prefaceSize   = 24 // prefaceSize is the size of the HTTP/2 client preface (RFC 9113, section 3.4).
	messagePrefix = 5  // messagePrefix is the size of the compression flag and length before a gRPC message.
)

// These are the frame types and the flag that the limits depend on (RFC 9113, section 6).
const (
	frameData     = 0
	frameHeaders  = 1
	frameReset    = 3
	flagEndStream = 1
)

// A frame is the header of an HTTP/2 frame (RFC 9113, section 4.1).
type frame struct {
	size        int // size is the size of the payload, in bytes.
	kind, flags byte
	stream      uint32
}

// frames finds the frames in one direction of an HTTP/2 connection.
type frames struct {
	preface int // preface is the number of bytes before the first frame begins.
	header  [9]byte
	have    int // have is the number of bytes of the current header that have been seen.
	payload int // payload is the number of bytes of the current payload that have been seen.
}

// scan consumes the next bytes of the connection, and calls found for each frame that ends in them.
func (f *frames) scan(p []byte, found func(frame)) {
	n := min(f.preface, len(p))
	f.preface -= n
	p = p[n:]
	for len(p) > 0 {
		n = copy(f.header[f.have:], p)
		f.have += n
		p = p[n:]
		if f.have < len(f.header) {
			return
		}
		h := f.header[:]
		size := int(binary.BigEndian.Uint32(h) >> 8)
		n = min(size-f.payload, len(p))
		f.payload += n
		p = p[n:]
		if f.payload < size {
			return
		}
		f.have = 0
		f.payload = 0
		found(frame{size: size, kind: h[3], flags: h[4], stream: binary.BigEndian.Uint32(h[5:]) &^ (1 << 31)})
	}
}
