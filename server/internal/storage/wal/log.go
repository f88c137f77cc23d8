package wal

import (
	"fmt"
	"path/filepath"
	"sync/atomic"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// DefaultSegmentBytes is the segment size that is used unless Options specifies another, and MinSegmentBytes is
// the smallest size allowed.
const (
	DefaultSegmentBytes = 16 << 20
	MinSegmentBytes     = 4 * file.Block
)

// Options are the arguments of Open.
type Options struct {
	FS file.FS
	// Dir is a directory dedicated to the log. It is created if it does not exist.
	Dir     string
	Cluster crypto.ClusterID
	// Limits are the limits that the batches in the log must satisfy when they are read.
	Limits message.Limits
	// SegmentBytes is the size of a segment, and must be a multiple of file.Block. Zero means DefaultSegmentBytes.
	// A frame too large to fit gets a larger segment, which is not reused.
	SegmentBytes int64
	// MustExist makes a missing log an error. Set it if a log is known to have existed.
	MustExist bool
	// Bodies, if it is not nil, is told the locations of the batch bodies in the log.
	Bodies *Bodies
	// ReadOnly makes Open leave the disk unchanged, even if the last write was torn.
	ReadOnly bool
	// ID identifies the frames of a new log. Zero means a random ID. Clients must not know the ID, or they could
	// send bytes that look like valid frames.
	ID [16]byte
}

func (o *Options) check() error {
	if o.SegmentBytes == 0 {
		o.SegmentBytes = DefaultSegmentBytes
	}
	if o.SegmentBytes < MinSegmentBytes || o.SegmentBytes%file.Block != 0 {
		return fmt.Errorf("log segments of %d bytes are invalid: the size must be a multiple of %d and at least %d, for "+
			"example %d",
			o.SegmentBytes, file.Block, MinSegmentBytes, DefaultSegmentBytes)
	}
	return nil
}

func (o *Options) path(name string) string { return filepath.Join(o.Dir, name) }

// Log is the write-ahead log of one replica, open for appending. It owns the files in its directory: the
// segments, the spares that will become segments, and the former segments that the history still reads.
//
// A Log has no lock and is not safe for concurrent use; in a replica, only the goroutine of storage.Writer
// calls it. Two things may run on other goroutines: Preallocation.Make, which reads only the options and off,
// and the methods of Bodies, which has its own lock.
//
// These invariants hold between calls, as long as the log is writable:
//
//   - Segments are numbered consecutively, and frames are counted consecutively across them.
//   - Every frame up to k is durable, and the next one goes at offset off of the last segment.
//   - Every segment begins with a copy of the records that were live when it was started, so older segments can
//     be recycled without losing those.
//   - A segment is recycled only after a durable frame has declared that it is no longer needed.
//
// The first failure is final. It is stored in err, and all further changes are refused, because the contents of
// the disk are unknown until Open has read them again.
type Log struct {
	o  Options
	id id
	// segs lists the segments, oldest first. The last one is being appended to.
	segs []segment
	// spares lists the files that are ready to be reused as segments.
	spares []segment
	// history lists the released segments that were kept for the history and have not been recycled yet.
	history []segment
	// f is the open file of the last segment.
	f file.File
	// off is the offset in f for the next frame. It is atomic because Preallocation reads it too.
	off atomic.Int64
	// reserved says which blocks of f have never been written.
	reserved reservation
	// k is the counter of the last frame.
	k uint64
	// chain is the chain value for the next frame.
	chain chain
	// oldest is the number of the first segment that must exist.
	oldest uint64
	// freed is the highest sequence number that has been released.
	freed uint64
	// clean is set if the last frame marks a clean shutdown.
	clean bool

	live liveRecords
	// frame is the buffer for all frames except the first of a segment.
	frame buffer
	// begins is the buffer for the first frame of a segment, which is written while another frame is waiting.
	begins buffer
	// err is the reason why the log refuses changes: its first failure, or that it is closed or read-only.
	err   error
	stats Stats
	// bodies lists the batch bodies in the frame that is being written or read.
	bodies []bodyAt
}

// Stats describes a log.
type Stats struct {
	Segments, Spares int
	Bytes            int64  // total size of the segments and spares
	First, Last      uint64 // counters of the oldest and newest frames

	// The remaining fields describe what Open found.
	Clean bool // the log had been closed cleanly, or is new
	Torn  bool // the last write was incomplete and has been dropped
}

// Stats returns the current statistics.
func (l *Log) Stats() Stats {
	stats := l.stats
	stats.Segments = len(l.segs)
	stats.Spares = len(l.spares)
	stats.Last = l.k

	for i := range l.segs {
		stats.Bytes += l.segs[i].size
	}
	for i := range l.spares {
		stats.Bytes += l.spares[i].size
	}
	if len(l.segs) > 0 {
		stats.First = l.segs[0].first
	}
	return stats
}

// Append writes records as a single frame. If it returns nil, they are all durable. After an error, either all
// or none of them are durable, and the log accepts no further changes. Append does not allocate unless it
// starts a new segment or the frame is the largest so far.
func (l *Log) Append(records []consensus.Record) error {
	if err := l.usable(); err != nil {
		return err
	}
	if len(records) == 0 {
		return nil
	}

	// Open applies the same checks, so a record that fails them would make the whole log unreadable.
	for i := range records {
		if err := check(&records[i], l.o.Cluster); err != nil {
			return l.fail(fmt.Errorf("append record %d of %d: %w", i+1, len(records), err))
		}
	}

	frame := crypto.AppendU32(l.frame.begin(), uint32(len(records)))
	l.bodies = l.bodies[:0]
	for i := range records {
		frame = appendRecord(frame, &records[i])
		if body, ok := bodyBefore(int64(len(frame)), &records[i]); ok {
			l.bodies = append(l.bodies, body)
		}
	}
	if err := l.write(kindRecords, frame); err != nil {
		return err
	}

	// The frame's position is known only now, because write may have started a new segment.
	last := &l.segs[len(l.segs)-1]
	frameStart := last.used - blocks(int64(len(frame)))
	for i := range l.bodies {
		l.bodies[i].offset += frameStart
	}
	l.o.Bodies.note(last, l.bodies)

	// The live records are updated only after the write. A new segment begins with a copy of them, which would
	// otherwise make a part of this append durable ahead of the rest.
	for i := range records {
		l.live.note(&records[i])
		last.high = max(last.high, numberOf(&records[i]))
	}
	return nil
}

// write writes the frame b, which was begun in l.frame. It starts a new segment if the frame does not fit in
// the current one.
func (l *Log) write(k kind, b []byte) error {
	payload := len(b) - headerSize
	if payload > maxPayload {
		return l.fail(fmt.Errorf("append %d bytes to the log: a frame holds at most %d, so append fewer records at once",
			payload, maxPayload))
	}

	frame := l.frame.end(b)
	if l.off.Load()+int64(len(frame)) > l.segs[len(l.segs)-1].size {
		if err := l.roll(int64(len(frame))); err != nil {
			return err
		}
	}
	return l.put(k, frame, payload)
}

// put seals a frame and writes it at the end of the current segment.
func (l *Log) put(k kind, frame []byte, payload int) error {
	seg := &l.segs[len(l.segs)-1]
	h := header{id: l.id, counter: l.k + 1, chain: l.chain, segment: seg.number, length: payload, kind: k}
	h.seal(frame)

	off := l.off.Load()
	if err := l.f.WriteSync(l.reserved.pad(frame, off), off); err != nil {
		return l.fail(fmt.Errorf("frame %d of the log, at %d of %s: %w", h.counter, off, l.o.path(seg.name()), err))
	}

	l.k = h.counter
	l.chain = link(frame)
	l.clean = k == kindClean
	seg.used = off + int64(len(frame))
	l.off.Store(seg.used)
	return nil
}

// Close closes the log. Unless the log has failed, it first writes a frame that marks a clean shutdown.
func (l *Log) Close() error {
	// If the log already ends with the marker, there is no need for another.
	var err error
	if l.err == nil && !l.clean {
		err = l.write(kindClean, l.frame.begin())
	}

	if l.err == nil {
		l.err = errClosed
	}
	return l.closeFile(err)
}

// closeFile closes the file of the last segment, if it is open. It returns err, unless that is nil and closing fails.
func (l *Log) closeFile(err error) error {
	if l.f == nil {
		return err
	}

	closing := l.f.Close()
	l.f = nil
	if err == nil && closing != nil {
		err = fmt.Errorf("close the log: %w", closing)
	}
	return err
}
