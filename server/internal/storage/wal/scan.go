package wal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// scan holds the state for reading a log from its first frame to its last.
type scan struct {
	l    *Log
	take func(*consensus.Record) error
	// tail is the size of the last frame read, in bytes.
	tail int64

	// path is the path of the segment whose contents are in data.
	path string
	data []byte
}

// largestSegment is an upper bound on the size of a segment, in bytes. It exceeds both the usual size and that
// of a segment made to hold its first frame plus the largest possible append.
const largestSegment = 4 * maxPayload

// load reads a whole segment into s.data, unless it is already there.
func (s *scan) load(seg *segment) error {
	path := s.l.o.path(seg.name())
	if path == s.path {
		return nil
	}
	s.path = path

	f, err := s.l.o.FS.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // the file is only read

	size, err := f.Size()
	if err != nil {
		return err
	}
	if size > largestSegment {
		return s.corrupt(0, "the file has %d bytes, but a segment has at most %d", size, int64(largestSegment))
	}

	s.data = slices.Grow(s.data[:0], int(size))[:size]
	if n, err := f.ReadAt(s.data, 0); n < len(s.data) {
		return fmt.Errorf("read %d bytes at %d of %s: %w", len(s.data)-n, n, s.path, cmp.Or(err, io.ErrUnexpectedEOF))
	}
	return nil
}

// run reads all segments and initialises the state of the log.
//
// Frame k+1 either directly follows frame k or starts the next segment. If it is missing, frame k is the last
// frame, unless a frame with a higher counter exists further on. Such a frame can only have been written after
// frame k+1 was durable, so frame k+1 must have been damaged later, and not by a crash.
func (s *scan) run() error {
	l := s.l

	// So far, l.segs lists every file with a segment's name. It is rebuilt from those that continue the log.
	unread := l.segs
	l.segs = nil
	why := ""
	for len(unread) > 0 {
		seg := &unread[0]
		if err := s.load(seg); err != nil {
			return err
		}
		seg.size = int64(len(s.data))

		reason, err := s.segment(seg)
		if err != nil {
			return err
		}
		why = reason

		// A segment that ends early need not end the log, since the next frame may not have fitted in it. Only a
		// segment that yields no frame at all does.
		if seg.used == 0 {
			break
		}
		l.segs = append(l.segs, *seg)
		unread = unread[1:]
	}
	l.stats.Clean = l.clean

	switch {
	case len(l.segs) > 0:
		return s.end(unread, why)
	case len(unread) > 0:
		return s.nothing(unread, why)
	default:
		return nil
	}
}

// segment reads the frames of one segment, and returns the reason why it stopped.
func (s *scan) segment(seg *segment) (why string, err error) {
	l := s.l
	if seg.size%file.Block != 0 || seg.size == 0 {
		return "", s.corrupt(0, "the file has %d bytes, which is not a multiple of %d: it was truncated",
			seg.size, file.Block)
	}

	l.stats.Torn = false
	for seg.used < seg.size {
		h, frame, reason := s.frame(seg.used)

		// The predecessors of the oldest frame may have been recycled, so there is nothing to check it against. It
		// defines the log's ID, and the point at which the counter and the chain begin.
		first := len(l.segs) == 0 && seg.used == 0
		if first && reason == "" {
			l.id = h.id
			l.k = h.counter - 1
			l.chain = h.chain
		}

		if reason == "" {
			reason = s.follows(&h, seg)
		}
		if reason != "" {
			// The header of the expected frame shows that its write had begun. Zeros, or the old frames of a reused
			// file, are just the normal end of a segment.
			l.stats.Torn = h.counter == l.k+1 && h.id == l.id
			return reason, nil
		}

		if err := s.payload(&h, frame, seg, first); err != nil {
			return "", err
		}
		l.k = h.counter
		l.chain = link(frame)
		l.clean = h.kind == kindClean
		s.tail = h.size()
		seg.used += h.size()
		l.o.Bodies.note(seg, l.bodies)
	}
	return "the segment is full", nil
}

// follows returns "" if a valid frame is the next frame of the log, and otherwise the reason why it is not.
func (s *scan) follows(h *header, seg *segment) string {
	l := s.l
	switch {
	case h.id != l.id:
		return "found a frame of another log"
	case h.counter != l.k+1:
		return fmt.Sprintf("found frame %d", h.counter)
	case h.segment != seg.number:
		return fmt.Sprintf("found frame %d of segment %d", h.counter, h.segment)
	case h.chain != l.chain:
		return fmt.Sprintf("found a frame %d that does not continue the preceding frame %d", h.counter, l.k)
	case (h.kind == kindSegment) != (seg.used == 0):
		// A segment begins with a frame of kindSegment, and no other frame may have that kind.
		return fmt.Sprintf("found frame %d with kind %d", h.counter, h.kind)
	}
	return ""
}

// frame reads the frame at offset off. If there is no valid frame, reason says why, and h holds as much of the
// header as could be parsed.
func (s *scan) frame(off int64) (h header, frame []byte, reason string) {
	h, err := parseHeader(s.data[off:])
	if err != nil {
		return h, nil, err.Error()
	}

	frame = s.data[off:][:h.size()]
	want := binary.BigEndian.Uint32(frame[checksumAt:])
	if got := checksum(frame); got != want {
		return h, nil, fmt.Sprintf("found a frame whose checksum is %#08x instead of %#08x", got, want)
	}
	return h, frame, ""
}

// payload decodes and applies the payload of a frame. The checksum has been verified, so a payload that cannot
// be decoded was written that way, and is not a torn write.
func (s *scan) payload(h *header, frame []byte, seg *segment, first bool) error {
	l := s.l
	d := decoder{Reader: crypto.NewReader(frame[headerSize:][:h.length]), o: &l.o}
	l.bodies = l.bodies[:0]

	var err error
	switch h.kind {
	case kindSegment:
		err = s.begin(&d, h, seg, first)
	case kindRecords:
		err = d.records(func(r *consensus.Record) error {
			recordEnd := seg.used + headerSize + int64(h.length-d.Len())
			if body, ok := bodyBefore(recordEnd, r); ok {
				l.bodies = append(l.bodies, body)
			}
			return s.record(r, seg)
		})
	case kindClean:
		err = d.Done()
	case kindRelease:
		oldest := d.U64()
		err = d.Done()
		if err == nil {
			err = s.oldest(oldest, seg)
		}
	default:
		err = fmt.Errorf("its kind %d is unknown", h.kind)
	}

	// A log that is merely refused, for example because it belongs to another cluster, must not be reported as damaged,
	// or the replica would set intact data aside.
	var refused *refusedError
	var corrupt *CorruptError
	switch {
	case err == nil || errors.As(err, &corrupt):
		return err
	case errors.As(err, &refused):
		return fmt.Errorf("frame %d, at %d of %s: %w", h.counter, seg.used, s.path, err)
	default:
		return s.corrupt(seg.used, "frame %d is intact, but cannot be decoded: %v", h.counter, err)
	}
}

func (s *scan) record(r *consensus.Record, seg *segment) error {
	s.l.live.note(r)
	seg.high = max(seg.high, numberOf(r))
	return s.take(r)
}

// begin applies the first frame of a segment. Its live records are passed on only for the oldest segment; the
// copies in later segments repeat records that have already been read.
func (s *scan) begin(d *decoder, h *header, seg *segment, first bool) error {
	fields, err := d.begin()
	switch {
	case err != nil:
		return err
	case fields.size != seg.size:
		return s.corrupt(0, "the segment was created with %d bytes, but the file has %d", fields.size, seg.size)
	case fields.first != h.counter:
		return fmt.Errorf("its header gives its number as %d", fields.first)
	}

	seg.first = fields.first
	if err := s.oldest(fields.oldest, seg); err != nil {
		return err
	}

	return d.records(func(r *consensus.Record) error {
		if !first {
			return nil
		}
		s.l.live.note(r)
		return s.take(r)
	})
}

// oldest records the number of the first segment that must exist, which never decreases.
func (s *scan) oldest(n uint64, seg *segment) error {
	if n < s.l.oldest || n > seg.number {
		return fmt.Errorf("it says that segment %d is the oldest one needed, but that number must be between %d and %d",
			n, s.l.oldest, seg.number)
	}
	s.l.oldest = n
	return nil
}

// end checks that the log really ends after the last frame that was read, and returns a CorruptError if it does not.
// rest lists the segments from which no frame was read. One such segment is allowed, because a crash can occur after
// a segment has got its name but before its first frame is written. The next new segment replaces it. why describes
// what was found in place of the next frame.
func (s *scan) end(rest []segment, why string) error {
	l := s.l
	first := &l.segs[0]
	last := &l.segs[len(l.segs)-1]

	// Prepare the error that applies if the next frame turns out to have existed.
	expected := &CorruptError{
		File:   l.o.path(last.name()),
		Offset: last.used,
		Reason: fmt.Sprintf("frame %d is missing (%s)", l.k+1, why),
	}
	if last.used == last.size && len(rest) > 0 {
		expected.File = l.o.path(rest[0].name())
		expected.Offset = 0
	}

	// A frame is written only once its predecessor is durable. So any newer frame proves that the missing one was lost
	// after its append had returned, when the replica may already have voted.
	if err := s.later(last, last.used, expected); err != nil {
		return err
	}
	for i := range rest {
		if err := s.later(&rest[i], 0, expected); err != nil {
			return err
		}
	}

	// Likewise, a segment gets its name only once the first frame of its predecessor is durable.
	if len(rest) > 1 {
		expected.Reason += fmt.Sprintf(", but segments up to %d exist", rest[len(rest)-1].number)
		return expected
	}

	// The scan accepts any frame as the first, so only this check notices that the oldest segments are gone.
	if first.number > l.oldest {
		return l.o.missing(l.oldest, "this segment is missing: the log begins with %s, and the others were never released",
			first.name())
	}
	return nil
}

// later returns an error if seg contains a frame newer than the last one read, at or after offset from.
func (s *scan) later(seg *segment, from int64, expected *CorruptError) error {
	l := s.l
	if err := s.load(seg); err != nil {
		return err
	}

	// The lengths in damaged headers cannot be trusted, but every frame begins on a block boundary, so try them all.
	for off := from; off+file.Block <= int64(len(s.data)); off += file.Block {
		if h, err := parseHeader(s.data[off:]); err != nil || h.id != l.id || h.counter <= l.k {
			continue
		}
		if h, _, reason := s.frame(off); reason == "" {
			expected.Reason += fmt.Sprintf(", but frame %d exists at byte %d of %s", h.counter, off, s.path)
			return expected
		}
	}
	return nil
}

// nothing checks that a log without a first frame is new rather than damaged. It must consist of a single file
// of zeros, except that the first block may have been partly written.
func (s *scan) nothing(rest []segment, why string) error {
	l := s.l
	name := l.o.path(rest[0].name())
	damaged := &CorruptError{File: name, Offset: 0, Reason: "the log's first frame is missing (" + why + ")"}
	if rest[0].number != 1 || len(rest) > 1 || len(l.spares) > 0 {
		damaged.Reason += fmt.Sprintf(", but there are %d segments from %d on, and %d spares",
			len(rest), rest[0].number, len(l.spares))
		return damaged
	}

	// A frame with a valid checksum is not a torn write. It was rejected because it does not belong here.
	if _, _, reason := s.frame(0); reason == "" {
		return damaged
	}

	if i := slices.IndexFunc(s.data[file.Block:], func(b byte) bool { return b != 0 }); i >= 0 {
		damaged.Reason += fmt.Sprintf(", but there is data at byte %d", file.Block+i)
		return damaged
	}
	return nil
}

func (s *scan) corrupt(off int64, format string, args ...any) error {
	return &CorruptError{File: s.path, Offset: off, Reason: fmt.Sprintf(format, args...)}
}
