package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// Bodies is an index of the batch bodies in the log, which lets the history refer to them instead of storing a
// second copy. Once Find has returned a location in a segment, that segment is kept for the history until a
// call to Keep omits it. Bodies is safe for concurrent use, even while the log is closed.
type Bodies struct {
	fs  file.FS
	dir string

	// mu guards the fields below.
	mu sync.Mutex
	// above is the sequence number up to which Find will no longer be asked about batches.
	above uint64
	// places holds the locations of the bodies of all later batches, by digest.
	places map[crypto.Digest]body
	// shares records how much of each segment consists of bodies, by segment number.
	shares map[uint64]share
	// kept is the set of segments that the history needs.
	kept map[uint64]bool
	// f is the open file of the segment that was read last, or nil. The field "of" holds that segment's number.
	f  file.File
	of uint64
}

// body is the location of the body of batch n. A body is stored contiguously.
type body struct {
	n, segment uint64
	offset     int64 // byte offset in the segment's file
}

// share holds the number of bytes that bodies occupy in a segment, and the total number of bytes in use.
type share struct{ bodies, used int64 }

// dense reports whether a segment is worth keeping for the history, which it is if at least three quarters of
// its used bytes are bodies. With small batches, a segment is mostly votes and padding, so the history stores
// the bodies itself.
func (s share) dense() bool { return s.bodies > 0 && 4*s.bodies >= 3*s.used }

// NewBodies returns a Bodies for the log in dir.
func NewBodies(fsys file.FS, dir string) *Bodies {
	return &Bodies{
		fs: fsys, dir: dir, places: make(map[crypto.Digest]body), shares: make(map[uint64]share), kept: make(map[uint64]bool),
	}
}

// Find returns the location of the body with digest d, and marks its segment as kept. It reports false if the
// body is unknown, or if its segment is neither dense nor already kept.
func (b *Bodies) Find(d crypto.Digest) (segment uint64, offset int64, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	place, ok := b.places[d]
	if !ok || (!b.kept[place.segment] && !b.shares[place.segment].dense()) {
		return 0, 0, false
	}

	b.kept[place.segment] = true
	return place.segment, place.offset, true
}

// Keep replaces the set of segments that the history needs. The caller promises not to call Find again for
// batches up to n.
func (b *Bodies) Keep(segments []uint64, n uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.above = max(b.above, n)

	// Forget the locations that Find will no longer be asked for.
	for d, x := range b.places { //maporder: each entry is handled independently
		if x.n <= b.above {
			delete(b.places, d)
		}
	}

	clear(b.kept)
	for _, s := range segments {
		b.kept[s] = true
	}

	// The open file may belong to a segment that is no longer kept, and is about to be reused or removed.
	b.close()
}

// Read fills body with the bytes at the given location. If the segment is not kept, they may have been overwritten.
func (b *Bodies) Read(segment uint64, offset int64, body []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.f == nil || b.of != segment {
		if err := b.open(segment); err != nil {
			return err
		}
	}

	size, err := b.f.Size()
	if err == nil && (offset < 0 || offset > size-int64(len(body))) {
		err = fmt.Errorf("the file has %d bytes", size)
	}
	if err == nil {
		_, err = b.f.ReadAt(body, offset)
	}
	if err != nil {
		return fmt.Errorf("read %d bytes at %d of segment %d of the log: %w", len(body), offset, segment, err)
	}
	return nil
}

// open opens a segment for reading. The log may concurrently rename it from .log to .history, so open tries
// both names, in that order.
func (b *Bodies) open(segment uint64) (err error) {
	b.close()

	o := Options{Dir: b.dir}
	for _, suffix := range []string{suffixLog, suffixHistory} {
		b.f, err = b.fs.Open(o.path(nameOf(segment, suffix)))
		if err == nil {
			b.of = segment
			return nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}

	b.f = nil
	return fmt.Errorf("segment %d of the log: %w", segment, err)
}

// Close closes the file that Read opened.
func (b *Bodies) Close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.close()
}

func (b *Bodies) close() {
	if b.f != nil {
		_ = b.f.Close() // the file was only read
		b.f = nil
	}
}

// retire reports whether the history still needs a segment that the log has finished with. If the segment is not
// needed, Find returns no further locations in it.
func (b *Bodies) retire(segment uint64) bool {
	if b == nil {
		return false
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	// Without its share, the segment no longer counts as dense, so Find cannot begin to keep it after this answer.
	delete(b.shares, segment)
	return b.kept[segment]
}

// fills reports whether the log is currently being filled mostly with bodies, that is, whether the given
// segment or the one before it is dense. The previous segment counts because the first few frames of a new one
// say little about the load.
func (b *Bodies) fills(segment uint64) bool {
	if b == nil {
		return false
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	return b.shares[segment].dense() || (segment > 0 && b.shares[segment-1].dense())
}

// note indexes the bodies of a durable frame, which must be the latest frame of seg.
func (b *Bodies) note(seg *segment, bodies []bodyAt) {
	if b == nil {
		return
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	s := b.shares[seg.number]
	s.used = seg.used
	for _, x := range bodies {
		s.bodies += x.size
		if x.n > b.above {
			b.places[x.digest] = body{n: x.n, segment: seg.number, offset: x.offset}
		}
	}
	b.shares[seg.number] = s
}

// bodyAt describes a body within a frame.
type bodyAt struct {
	digest crypto.Digest
	n      uint64
	// offset is the position of the body's first byte. Append computes it relative to the frame, and converts it
	// to a file offset once the frame has been written.
	offset int64
	size   int64
}

// bodyBefore returns the position of the body in a record whose encoding ends at offset end. This works because
// the body is the last field. It reports false if the record has no body.
func bodyBefore(end int64, r *consensus.Record) (x bodyAt, ok bool) {
	if r.Batch == nil {
		return x, false
	}
	size := int64(len(r.Batch.Body))
	return bodyAt{digest: r.Digest, n: r.N, offset: end - size, size: size}, true
}

// RecycleHistory recycles the segments that the history no longer needs.
func (l *Log) RecycleHistory() error {
	if err := l.usable(); err != nil {
		return err
	}

	for i := 0; i < len(l.history); {
		s := &l.history[i]
		if l.o.Bodies.retire(s.number) {
			i++
			continue
		}

		if err := l.spareOrRemove(s, suffixHistory); err != nil {
			return l.fail(fmt.Errorf("recycle segment %d of the log, which the history needed: %w", s.number, err))
		}
		l.history = slices.Delete(l.history, i, i+1)
	}
	return nil
}
