package file

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

const plainMethod = "fdatasync"

// syncData makes the data written to f durable, along with only the metadata that is needed to read it back.
func syncData(f *os.File) error {
	return os.NewSyscallError("fdatasync", uninterrupted(func() error { return unix.Fdatasync(int(f.Fd())) }))
}

// reserve allocates the blocks of a new file, so that a lack of space is detected before anything is written.
// Not all file systems support this.
func reserve(f *os.File, size int64) error {
	if size == 0 {
		return nil
	}
	err := uninterrupted(func() error { return unix.Fallocate(int(f.Fd()), 0, 0, size) })
	return os.NewSyscallError("fallocate", err)
}

// uninterrupted calls f, and retries whenever a signal interrupts it.
func uninterrupted(f func() error) error {
	for {
		if err := f(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
