package file

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/pbft-go/pbft/internal/base/platform"
)

// Create creates a file filled with size bytes of zeros. The size must be a multiple of Block. If the file
// cannot be filled, it is removed again.
func (d *Disk) Create(name string, size int64, pace func(int64)) (File, error) {
	return d.make(name, size, true, pace)
}

// Reserve is like Create, but skips writing the zeros if the file system can allocate blocks without writing them.
func (d *Disk) Reserve(name string, size int64) (File, error) { return d.make(name, size, false, nil) }

func (d *Disk) make(name string, size int64, zeros bool, pace func(int64)) (File, error) {
	if err := d.mayChange("create", name); err != nil {
		return nil, err
	}
	if size < 0 || size%Block != 0 {
		return nil, fmt.Errorf("create %s: its size of %d bytes is not a multiple of %d", name, size, Block)
	}
	f, err := platform.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	o := &osFile{disk: d, f: f, size: size}
	if err := o.allocate(zeros, pace); err != nil {
		err = fmt.Errorf("create %s of %d bytes: %w%s", name, size, cause(err), advice(err))
		return nil, errors.Join(err, o.Close(), os.Remove(name))
	}
	return o, nil
}

// allocate allocates the blocks of a new file and syncs it. It writes zeros to them if zeros is set, or if the
// file system has no other way to allocate them.
func (o *osFile) allocate(zeros bool, pace func(int64)) error {
	err := reserve(o.f, o.size)
	if errors.Is(err, errors.ErrUnsupported) {
		err = nil
		zeros = true
	}
	if err == nil {
		err = o.openToWrite()
	}
	if err == nil && zeros {
		err = o.fill(pace)
	}
	if err != nil {
		return err
	}
	return o.f.Sync()
}

// fill fills the file with zeros. If WriteSync will bypass the page cache, so does fill: otherwise the kernel
// would later have to evict the cached pages one by one.
func (o *osFile) fill(pace func(int64)) error {
	if o.direct == nil {
		return fill(o.f, o.size, pace)
	}
	f, err := openDirect(o.f.Name(), false)
	if err != nil {
		return err
	}
	return errors.Join(fill(f, o.size, pace), f.Close())
}

const (
	// zerosAtOnce is the size of each write of zeros, in bytes.
	zerosAtOnce = 1 << 20
	// zerosPaced replaces zerosAtOnce when there is a pace function to call between writes.
	zerosPaced = 64 << 10
)

// fill writes size bytes of zeros to f.
func fill(f *os.File, size int64, pace func(int64)) error {
	most := int64(zerosAtOnce)
	if pace != nil {
		most = zerosPaced
	}
	zeros := Aligned(int(min(size, most)))
	for off := int64(0); off < size; off += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), size-off)], off); err != nil {
			return err
		}
		if pace != nil {
			pace(min(off+int64(len(zeros)), size))
		}
	}
	return nil
}

// Open opens an existing file. Nobody else may write to the file while it is open.
func (d *Disk) Open(name string) (File, error) {
	flag := os.O_RDWR
	if d.readOnly {
		flag = os.O_RDONLY
	}
	f, err := platform.OpenFile(name, flag, 0)
	if err != nil {
		return nil, err
	}
	o := &osFile{disk: d, f: f}
	info, err := f.Stat()
	if err == nil {
		o.size = info.Size()
		if !d.readOnly {
			err = o.openToWrite()
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open %s: %w", name, cause(err)), o.Close())
	}
	return o, nil
}

// openToWrite opens the file a second time, for direct I/O, if its directory uses the Direct method.
func (o *osFile) openToWrite() (err error) {
	if method, _ := o.disk.SyncMethod(filepath.Dir(o.f.Name())); method == Direct {
		o.direct, err = openDirect(o.f.Name(), true)
	}
	return err
}

// cause strips the operation and the file name from err, for callers that supply their own.
func cause(err error) error {
	var p *os.PathError
	var s *os.SyscallError
	switch {
	case errors.As(err, &p):
		return p.Err
	case errors.As(err, &s):
		return s.Err
	}
	return err
}

// advice returns a suffix for an error message that says what an operator can do about err, or "" if there is
// no advice.
func advice(err error) string {
	switch {
	case platform.IsErrno(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return ": free space there, or move the data directory to a larger file system"
	case errors.Is(err, syscall.EIO):
		return ": check the system log, since the device may be failing"
	}
	return ""
}
