package file

import (
	"errors"
	"fmt"
	"os"
)

// osFile implements File for the operating system's file system.
type osFile struct {
	disk *Disk
	// f is used for everything except direct writes.
	f *os.File
	// direct is the same file, opened for direct I/O. It is nil with the Plain method.
	direct *os.File
	// size is the size of the file in bytes. It does not change while the file is open.
	size int64
	// failed is the error from an earlier write, which left the contents of the file unknown.
	failed error
}

func (o *osFile) Size() (int64, error) { return o.size, nil }

func (o *osFile) ReadAt(b []byte, off int64) (int, error) { return o.f.ReadAt(b, off) }

func (o *osFile) Close() error { return closeBoth(o.f, o.direct) }

// closeBoth closes f and, if it is not nil, direct, which is a second handle for the same file.
func closeBoth(f, direct *os.File) error {
	if direct == nil {
		return f.Close()
	}
	return errors.Join(f.Close(), direct.Close())
}

// WriteSync implements File. Once a write has failed, all later writes fail too.
func (o *osFile) WriteSync(b []byte, off int64) error {
	if err := o.checkWrite(b, off); err != nil {
		return err
	}
	if len(b) == 0 {
		return nil
	}
	if err := o.write(b, off); err != nil {
		o.failed = fmt.Errorf("write %d bytes at %d of %s: %w%s", len(b), off, o.f.Name(), cause(err), advice(err))
	}
	return o.failed
}

// checkWrite checks that the file can be written, and that the arguments of WriteSync are valid.
func (o *osFile) checkWrite(b []byte, off int64) error {
	if err := o.disk.mayChange("write", o.f.Name()); err != nil {
		return err
	}
	why := ""
	switch {
	case o.failed != nil:
		return fmt.Errorf("write %d bytes at %d after an earlier write failed: %w", len(b), off, o.failed)
	case off%Block != 0 || len(b)%Block != 0:
		why = fmt.Sprintf("both must be multiples of %d", Block)
	case !isAligned(b):
		why = fmt.Sprintf("the buffer must be aligned to %d bytes in memory: allocate it with Aligned", Block)
	case off < 0 || int64(len(b)) > o.size-off:
		why = fmt.Sprintf("the file ends at %d", o.size)
	default:
		return nil
	}
	return fmt.Errorf("write %d bytes at %d of %s: %s", len(b), off, o.f.Name(), why)
}

// write writes b at off and makes it durable.
func (o *osFile) write(b []byte, off int64) error {
	if o.direct != nil {
		_, err := o.direct.WriteAt(b, off)
		return err
	}
	if _, err := o.f.WriteAt(b, off); err != nil {
		return err
	}
	return syncData(o.f)
}
