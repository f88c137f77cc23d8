package wal

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// Version is the version of the log format. Every segment records it.
const Version = 1

// maxSpares is the maximum number of old segments that are kept for reuse.
const maxSpares = 8

// The names of the log's files. 0000000007.log is segment 7. 0000000005.history was segment 5, and holds bodies
// that the history needs. 0000000003.spare was segment 3, and will be reused. 0000000000.new and 0000000001.new
// are files that are still being created.
const (
	suffixLog     = ".log"
	suffixHistory = ".history"
	suffixSpare   = ".spare"
	nameNew       = "0000000000.new"
	namePrealloc  = "0000000001.new" // used by Preallocation
)

func nameOf(number uint64, suffix string) string { return fmt.Sprintf("%010d%s", number, suffix) }

// numberIn is the inverse of nameOf. It reports false if nameOf could not have produced the name.
func numberIn(name, suffix string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, suffix)
	if !ok {
		return 0, false
	}

	n, err := strconv.ParseUint(digits, 10, 64)
	return n, err == nil && nameOf(n, suffix) == name
}

// OfHistory reports whether a file in the log's directory is needed only by the history.
func OfHistory(name string) bool { return strings.HasSuffix(name, suffixHistory) }

// segment describes a file of frames. A spare contains old frames, whose counters are too low to be mistaken
// for new ones. A spare with number 0 contains zeros, and has never been a segment.
type segment struct {
	number uint64
	size   int64
	// used is the offset at which the segment's last frame ends.
	used int64
	// first is the counter of the segment's first frame.
	first uint64
	// high is the highest sequence number that must be released before the segment can be recycled, or 0 if none.
	high uint64
	// reserved is set for a spare whose blocks are known to be only reserved.
	reserved bool
}

func (s *segment) name() string { return nameOf(s.number, suffixLog) }

// begin holds the fields that precede the live records in the first frame of a segment.
type begin struct {
	size   int64  // size of the file in bytes
	first  uint64 // counter of this frame
	oldest uint64 // number of the first segment that must exist
}

func (l *Log) appendBegin(b []byte, s *begin) []byte {
	b = crypto.AppendU16(b, Version)
	b = append(b, l.o.Cluster[:]...)
	b = crypto.AppendU64(b, uint64(s.size))
	b = crypto.AppendU64(b, s.first)
	b = crypto.AppendU64(b, s.oldest)
	return l.live.append(b)
}

// begin decodes the first frame of a segment, stopping at the live records.
func (d *decoder) begin() (s begin, err error) {
	if v := d.U16(); d.Err() == nil && v != Version {
		return s, refused("the log has format version %d, but this server supports %d: start the version that wrote it",
			v, Version)
	}
	if c := crypto.ClusterID(d.Digest()); d.Err() == nil && c != d.o.Cluster {
		return s, refused("the log belongs to cluster %s, but this replica belongs to %s: "+
			"check the data directory and the configuration",
			c, d.o.Cluster)
	}

	s = begin{size: int64(d.U64()), first: d.U64(), oldest: d.U64()}
	return s, d.Err()
}

// roll starts the next segment, with room for a frame of need bytes. The segment's name is made durable before
// its first frame is written, and that frame before any other. After a crash, therefore, only the last segment
// can lack a first frame.
func (l *Log) roll(need int64) error {
	number := l.last() + 1

	// The first frame states the size of the segment, which in turn depends on the length of that frame. So the frame
	// is encoded twice, the first time only to measure it.
	frame := l.appendBegin(l.begins.begin(), &begin{})
	size := max(l.o.SegmentBytes, blocks(int64(len(frame)))+need)
	fields := begin{size: size, first: l.k + 1, oldest: max(l.oldest, 1)}
	frame = l.appendBegin(l.begins.begin(), &fields)
	payload := len(frame) - headerSize

	f, err := l.next(number, size)
	if err != nil {
		return l.fail(fmt.Errorf("begin segment %d of the log, frame %d: %w", number, l.k+1, err))
	}
	if l.f != nil {
		if err := l.f.Close(); err != nil {
			err = errors.Join(err, f.Close())
			return l.fail(fmt.Errorf("close the predecessor of segment %d of the log: %w", number, err))
		}
	}

	l.f = f
	l.oldest = fields.oldest
	l.off.Store(0)
	l.segs = append(l.segs, segment{number: number, size: size, first: fields.first})
	return l.put(kindSegment, l.begins.end(frame), payload)
}

// last returns the number of the last segment, or 0 if there is none.
func (l *Log) last() uint64 {
	if len(l.segs) == 0 {
		return 0
	}
	return l.segs[len(l.segs)-1].number
}

// next opens a segment of size bytes with the given number. It reuses a spare if it can, and otherwise creates a file.
func (l *Log) next(number uint64, size int64) (file.File, error) {
	// The file takes the name of a segment only once it has its full size. Otherwise, a crash could leave a short
	// segment, which Open would report as truncated.
	from := nameNew
	var reserved bool
	if n := len(l.spares); n > 0 && l.spares[n-1].size == size {
		from = nameOf(l.spares[n-1].number, suffixSpare)
		reserved = l.spares[n-1].reserved
		l.spares = l.spares[:n-1]
	} else {
		reserved = l.o.Bodies.fills(l.last())
		if err := l.o.create(nameNew, size, reserved, nil); err != nil {
			return nil, err
		}
	}

	l.reserved = reservation{}
	if reserved {
		l.reserved.to = size
	}

	to := nameOf(number, suffixLog)
	if err := l.rename(from, to); err != nil {
		return nil, err
	}
	return l.o.FS.Open(l.o.path(to))
}

// rename renames a file and syncs the directory.
func (l *Log) rename(from, to string) error {
	if err := l.o.FS.Rename(l.o.path(from), l.o.path(to)); err != nil {
		return err
	}
	return l.o.FS.SyncDir(l.o.Dir)
}

// remove removes a file and syncs the directory.
func (l *Log) remove(name string) error {
	if err := l.o.FS.Remove(l.o.path(name)); err != nil {
		return err
	}
	return l.o.FS.SyncDir(l.o.Dir)
}

// create creates a file of zeros. If filled is set, the segment is expected to fill up with bodies, and create only
// reserves its blocks. That avoids writing every byte twice, at the cost of a metadata update on each write.
func (o *Options) create(name string, size int64, filled bool, pace func(int64)) error {
	create := o.FS.Create
	if filled {
		create = func(name string, size int64, _ func(int64)) (file.File, error) { return o.FS.Reserve(name, size) }
	}

	f, err := create(o.path(name), size, pace)
	if err != nil {
		return err
	}
	return f.Close()
}

// A Preallocation is the task of creating a spare segment ahead of time, so that no append has to wait for one.
type Preallocation struct {
	o *Options
	// used points to Log.off, which shows how full the current segment is.
	used *atomic.Int64
	size int64
	// filled is set if the log is filling up mostly with bodies; see Options.create.
	filled bool
	// err is the result of Make.
	err error
}

// Preallocate returns a task that creates a spare segment. It returns nil if the log already has a spare, or
// accepts no more changes.
func (l *Log) Preallocate() *Preallocation {
	if len(l.spares) > 0 || l.err != nil {
		return nil
	}
	return &Preallocation{o: &l.o, used: &l.off, size: l.o.SegmentBytes, filled: l.o.Bodies.fills(l.last())}
}

// Make creates the file. It may be called from any goroutine, and must be followed by Log.Adopt.
func (a *Preallocation) Make() {
	a.err = a.o.create(namePrealloc, a.size, a.filled, a.pace)
}

// preallocPause is how long Make pauses between writes. A sync waits for all earlier writes to the device,
// which several replicas may share. Without the pause, some syncs took 20 ms.
const preallocPause = 4 * time.Millisecond

// pace pauses, unless the current segment is filling so fast that the spare would not be ready in time.
func (a *Preallocation) pace(written int64) {
	if written > 2*a.used.Load() {
		time.Sleep(preallocPause)
	}
}

// Adopt adds the new spare segment to the log, or returns the error that Make encountered.
func (l *Log) Adopt(a *Preallocation) error {
	if err := l.usable(); err != nil {
		return err
	}
	if a.err != nil {
		return l.fail(fmt.Errorf("make a spare segment of the log: %w", a.err))
	}

	if len(l.spares) > 0 {
		// A released segment has become a spare in the meantime.
		return l.remove(namePrealloc)
	}

	if err := l.rename(namePrealloc, nameOf(0, suffixSpare)); err != nil {
		return l.fail(fmt.Errorf("add a spare segment to the log: %w", err))
	}
	l.spares = append(l.spares, segment{size: a.size, reserved: a.filled})
	return nil
}

// Leftover returns the highest sequence number in the segments whose release was interrupted by a crash, or 0 if there
// are none. Open has returned their records, but the next call to Release recycles them regardless of its argument.
func (l *Log) Leftover() (n uint64) {
	for i := range l.segs {
		if s := &l.segs[i]; s.number < l.oldest {
			n = max(n, s.high)
		}
	}
	return n
}

// Release recycles the oldest segments, stopping at the first that has a record about a sequence number above n. It
// never recycles the current segment. Live records are not lost, because every segment begins with a copy of them.
func (l *Log) Release(n uint64) error {
	if err := l.usable(); err != nil {
		return err
	}
	l.freed = max(l.freed, n)

	// A segment below l.oldest has already been released, but a crash kept it from being recycled.
	count := 0
	for count < len(l.segs)-1 && (l.segs[count].high <= l.freed || l.segs[count].number < l.oldest) {
		count++
	}
	if count == 0 {
		return nil
	}

	// Record the release durably before recycling any file, so that Open can tell a released segment from a lost one.
	l.oldest = l.segs[count].number
	frame := crypto.AppendU64(l.frame.begin(), l.oldest)
	if err := l.write(kindRelease, frame); err != nil {
		return err
	}

	// Retire the segments one at a time, oldest first, so that a crash leaves no gap.
	for range count {
		if err := l.retire(&l.segs[0]); err != nil {
			return l.fail(fmt.Errorf("release segment %d of the log: %w", l.segs[0].number, err))
		}
		l.segs = slices.Delete(l.segs, 0, 1)
	}
	return nil
}

// retire hands a segment over to the history if the history needs it, and recycles it otherwise.
func (l *Log) retire(s *segment) error {
	if !l.o.Bodies.retire(s.number) {
		return l.spareOrRemove(s, suffixLog)
	}

	l.history = append(l.history, *s)
	return l.rename(s.name(), nameOf(s.number, suffixHistory))
}

// spareOrRemove turns a file into a spare, or removes it if there are enough spares or it has a non-standard size.
func (l *Log) spareOrRemove(s *segment, suffix string) error {
	name := nameOf(s.number, suffix)
	if len(l.spares) >= maxSpares || s.size != l.o.SegmentBytes {
		return l.remove(name)
	}

	l.spares = append(l.spares, *s)
	return l.rename(name, nameOf(s.number, suffixSpare))
}
