package file

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Stream writes a file sequentially, bypassing the page cache if the directory uses the Direct method. It is
// meant for files that are rarely read, for which caching would only double the CPU cost of writing. A Stream
// is not safe for concurrent use.
type Stream struct {
	f *os.File
	// direct is the same file, opened for direct I/O. It is nil with the Plain method.
	direct *os.File
	// buf holds the data that has not yet been written as whole blocks.
	buf []byte
	// off is the file offset at which buf starts. It is a multiple of Block.
	off int64
	// tail is the number of bytes of buf that Flush has already written.
	tail int
}

// streamBytes is the size of a Stream's buffer, and thus of its largest write. It is small so that the
// write-ahead log never waits long for the device.
const streamBytes = 128 << 10

// Stream opens an existing, empty file for sequential writing.
func (d *Disk) Stream(name string) (*Stream, error) {
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	s := &Stream{f: f, buf: Aligned(streamBytes)[:0]}
	if method, _ := d.SyncMethod(filepath.Dir(name)); method == Direct {
		s.direct, err = openDirect(name, false)
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	return s, nil
}

// Write implements io.Writer. Up to streamBytes of data remain buffered until Flush is called.
func (s *Stream) Write(b []byte) (n int, err error) {
	for n < len(b) {
		k := copy(s.buf[len(s.buf):cap(s.buf)], b[n:])
		s.buf = s.buf[:len(s.buf)+k]
		n += k
		if len(s.buf) == cap(s.buf) {
			if err := s.put(s.buf); err != nil {
				return n, err
			}
			s.off += int64(len(s.buf))
			s.buf = s.buf[:0]
			s.tail = 0
		}
	}
	return n, nil
}

// Flush writes the buffered bytes. It does not sync them.
func (s *Stream) Flush() error {
	if len(s.buf) == s.tail {
		return nil
	}
	whole := len(s.buf) / Block * Block
	if err := s.put(s.buf[:whole]); err != nil {
		return err
	}
	s.off += int64(whole)
	s.buf = s.buf[:copy(s.buf, s.buf[whole:])]
	s.tail = 0
	if len(s.buf) == 0 {
		return nil
	}
	// A partial block has to go through the page cache. It is written again once it is full.
	if _, err := s.f.WriteAt(s.buf, s.off); err != nil {
		return s.explain(err)
	}
	s.tail = len(s.buf)
	return nil
}

// put writes whole blocks at offset s.off.
func (s *Stream) put(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	f := s.direct
	if f == nil {
		f = s.f
	}
	_, err := f.WriteAt(b, s.off)
	return s.explain(err)
}

func (s *Stream) explain(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("write %s at %d: %w%s", s.f.Name(), s.off, cause(err), advice(err))
}

// Close closes the file without flushing it.
func (s *Stream) Close() error { return closeBoth(s.f, s.direct) }
