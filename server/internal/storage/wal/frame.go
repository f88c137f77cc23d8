package wal

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// The layout of a frame's header is: magic u32, checksum u32, id (16 bytes), counter u64, chain (16 bytes),
// segment u64, payload length u32, kind u8, and three zero bytes. Integers are big-endian. The checksum is the
// CRC-32C of the whole frame except for the checksum field.
const (
	headerSize = 64
	magic      = 0x70626c67 // "pblg"

	checksumAt = 4
	idAt       = 8
	counterAt  = 24
	chainAt    = 32
	segmentAt  = 48
	lengthAt   = 56
	kindAt     = 60
)

// maxPayload is the maximum length of a payload, in bytes. It is far more than one append needs, and ensures
// that lengths fit in 32 bits.
const maxPayload = 1 << 30

// kind is the kind of a frame's payload.
type kind uint8

const (
	kindSegment kind = 1 // the first frame of a segment, with the cluster ID and the live records
	kindRecords kind = 2 // the records of one append
	kindClean   kind = 3 // marks a clean shutdown, and has no payload
	kindRelease kind = 4 // names the oldest segment still needed; earlier ones may be missing
)

// id identifies the frames of one log. It is random, so that a client cannot embed valid frames in a request.
type id = [16]byte

// chain links a frame to its predecessor. It is a prefix of the SHA-256 digest of the predecessor's header,
// whose checksum in turn covers the payload.
type chain [16]byte

// header is the header of a frame.
type header struct {
	id      id
	counter uint64 // 1, 2, 3, ... over the life of the log
	chain   chain
	segment uint64
	length  int // payload length in bytes
	kind    kind
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum returns the CRC-32C of a frame, leaving out the field in which it is stored.
func checksum(frame []byte) uint32 {
	sum := crc32.Checksum(frame[:checksumAt], castagnoli)
	return crc32.Update(sum, castagnoli, frame[checksumAt+4:])
}

// seal writes the header, including the checksum, into a frame whose payload and padding are already in place.
func (h *header) seal(frame []byte) {
	clear(frame[:headerSize])
	binary.BigEndian.PutUint32(frame, magic)
	copy(frame[idAt:], h.id[:])
	binary.BigEndian.PutUint64(frame[counterAt:], h.counter)
	copy(frame[chainAt:], h.chain[:])
	binary.BigEndian.PutUint64(frame[segmentAt:], h.segment)
	binary.BigEndian.PutUint32(frame[lengthAt:], uint32(h.length))
	frame[kindAt] = byte(h.kind)

	// The checksum covers the other fields, so it is written last.
	binary.BigEndian.PutUint32(frame[checksumAt:], checksum(frame))
}

// link returns the chain value for the frame that follows the given one.
func link(frame []byte) chain {
	sum := sha256.Sum256(frame[:headerSize])
	return chain(sum[:len(chain{})])
}

// parseHeader parses the header at the start of b, which must extend to the end of the segment. It does not
// verify the checksum.
func parseHeader(b []byte) (h header, err error) {
	if got := binary.BigEndian.Uint32(b); got != magic {
		return h, fmt.Errorf("no frame begins there (%#08x)", got)
	}

	h = header{
		id:      id(b[idAt:]),
		counter: binary.BigEndian.Uint64(b[counterAt:]),
		chain:   chain(b[chainAt:]),
		segment: binary.BigEndian.Uint64(b[segmentAt:]),
		length:  int(binary.BigEndian.Uint32(b[lengthAt:])),
		kind:    kind(b[kindAt]),
	}
	if h.length > maxPayload || h.size() > int64(len(b)) {
		return h, fmt.Errorf("the frame there claims to have %d bytes, but only %d remain in the file", h.size(), len(b))
	}
	return h, nil
}

// size returns the size of the whole frame in bytes, including its padding.
func (h *header) size() int64 { return blocks(headerSize + int64(h.length)) }

// blocks rounds n bytes up to a multiple of the block size.
func blocks(n int64) int64 { return (n + file.Block - 1) / file.Block * file.Block }

// buffer holds one frame at a time. It reuses its memory, so that an append does not allocate.
type buffer struct{ b []byte }

// begin starts a frame. It returns a slice with room for the header, to which the caller appends the payload.
func (f *buffer) begin() []byte {
	if cap(f.b) < 16*file.Block {
		f.b = file.Aligned(16 * file.Block)
	}
	return f.b[:headerSize]
}

// end takes the slice from begin, with the payload appended, and returns the frame padded to whole blocks.
func (f *buffer) end(b []byte) []byte {
	size := int(blocks(int64(len(b))))
	if size > cap(f.b) {
		// The payload outgrew the buffer, so append has moved b to unaligned memory.
		f.b = file.Aligned(size + size/4)
		copy(f.b[:size], b)
	}

	// The buffer is reused, so the padding would otherwise hold the remains of an earlier frame.
	frame := f.b[:size]
	clear(frame[len(b):])
	return frame
}
