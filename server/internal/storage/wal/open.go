package wal

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// Open verifies the whole log, calls take for each record in order, and returns the log ready for appending. It
// creates the log if there is none. The first records passed to take are those that were live when the oldest
// segment was started. take may retain the records.
//
// An incomplete last write is dropped, since its Append cannot have returned. Any other damage is reported as a
// *CorruptError, in which case Open changes nothing on disk. Open also fails if take returns an error.
func Open(o Options, take func(*consensus.Record) error) (*Log, error) {
	if err := o.check(); err != nil {
		return nil, err
	}

	l := &Log{o: o}
	s := scan{l: l, take: take}
	leftover, err := l.files()
	if err == nil {
		err = s.run()
	}
	if err != nil {
		return nil, fmt.Errorf("open the log in %s: %w", o.Dir, err)
	}

	if o.ReadOnly {
		l.err = fmt.Errorf("change the log in %s: %w", o.Dir, file.ErrReadOnly)
		return l, nil
	}
	if err := l.resume(leftover, s.tail); err != nil {
		return nil, fmt.Errorf("open the log in %s: %w", o.Dir, l.closeFile(err))
	}
	return l, nil
}

// files lists the log's directory to find its segments, spares and history files. It returns the names of any
// files that a crash left unfinished.
func (l *Log) files() (leftover []string, err error) {
	if !l.o.ReadOnly {
		if err := l.o.FS.MkdirAll(l.o.Dir); err != nil {
			return nil, err
		}
	}

	names, err := l.o.FS.List(l.o.Dir)
	if err != nil {
		return nil, err
	}

	for _, name := range names {
		if n, ok := numberIn(name, suffixLog); ok && n > 0 {
			l.segs = append(l.segs, segment{number: n})
		}
		for suffix, to := range map[string]*[]segment{suffixSpare: &l.spares, suffixHistory: &l.history} {
			if n, ok := numberIn(name, suffix); ok {
				size, err := l.sizeOf(name)
				if err != nil {
					return nil, err
				}
				*to = append(*to, segment{number: n, size: size})
			}
		}
		if name == nameNew || name == namePrealloc {
			leftover = append(leftover, name)
		}
	}

	// Sorting by name is not enough, because a number can have more than ten digits.
	for _, list := range [][]segment{l.segs, l.spares} {
		slices.SortFunc(list, func(a, b segment) int { return cmp.Compare(a.number, b.number) })
	}

	// Segments are retired oldest first, and the last one never is. A crash therefore cannot leave a gap, or remove all
	// segments of an existing log.
	for i := 1; i < len(l.segs); i++ {
		if want := l.segs[i-1].number + 1; l.segs[i].number != want {
			return nil, l.o.missing(want, "this segment is missing, although %s exists", l.segs[i].name())
		}
	}
	if len(l.segs) == 0 && len(l.spares) > 0 {
		spare := nameOf(l.spares[0].number, suffixSpare)
		return nil, l.o.missing(1, "there is no segment, although %s shows that there used to be some", spare)
	}
	if len(l.segs) == 0 && l.o.MustExist {
		return nil, l.o.missing(1, "there is no segment, although there used to be a log")
	}
	return leftover, nil
}

// resume prepares a verified log for appending. tail is the size of its last frame, in bytes.
func (l *Log) resume(leftover []string, tail int64) error {
	for _, name := range leftover {
		if err := l.remove(name); err != nil {
			return fmt.Errorf("remove an unfinished segment: %w", err)
		}
	}
	if err := l.trimSpares(); err != nil {
		return err
	}
	if err := l.RecycleHistory(); err != nil {
		return err
	}

	// The log is new, or a crash interrupted the writing of its very first frame.
	if len(l.segs) == 0 {
		l.id = l.o.ID
		if l.id == (id{}) {
			_, _ = rand.Read(l.id[:]) // never fails
		}
		l.stats.Clean = true
		return l.roll(0)
	}

	last := &l.segs[len(l.segs)-1]
	f, err := l.o.FS.Open(l.o.path(last.name()))
	if err != nil {
		return err
	}
	l.f = f
	l.off.Store(last.used)

	if err := l.rewriteLast(tail); err != nil {
		return fmt.Errorf("make the last frame of the log durable, at %d of %s: %w",
			last.used-tail, l.o.path(last.name()), err)
	}
	return nil
}

// rewriteLast writes the last frame again, unchanged. If the process died before the sync returned, that frame
// may exist only in the page cache, but the replica is about to act on its records, so it must be durable. All
// earlier frames already are.
func (l *Log) rewriteLast(tail int64) error {
	l.frame.b = file.Aligned(int(tail))
	at := l.off.Load() - tail
	if _, err := l.f.ReadAt(l.frame.b, at); err != nil {
		return err
	}

	if link(l.frame.b) != l.chain {
		return errors.New("it has changed since it was read")
	}

	return l.f.WriteSync(l.frame.b, at)
}

// trimSpares removes surplus spares, and those whose size is not the configured segment size.
func (l *Log) trimSpares() error {
	kept := l.spares[:0]
	for _, s := range l.spares {
		if s.size == l.o.SegmentBytes && len(kept) < maxSpares {
			kept = append(kept, s)
			continue
		}
		if err := l.remove(nameOf(s.number, suffixSpare)); err != nil {
			return fmt.Errorf("remove a spare segment: %w", err)
		}
	}
	l.spares = kept
	return nil
}

func (l *Log) sizeOf(name string) (int64, error) {
	f, err := l.o.FS.Open(l.o.path(name))
	if err != nil {
		return 0, err
	}

	size, err := f.Size()
	closeErr := f.Close()
	return size, cmp.Or(err, closeErr)
}

// Exists reports whether a directory holds a log.
func Exists(fsys file.FS, dir string) (bool, error) {
	names, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}

	return slices.ContainsFunc(names, func(name string) bool {
		_, ok := numberIn(name, suffixLog)
		return ok
	}), err
}
