//go:build linux && (amd64 || arm64)

package file

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// openDirect opens a file for writes that bypass the page cache. If durable is set, each write returns only
// once its data is durable.
//
// The writes are synchronous on purpose. With Linux AIO or io_uring, a kernel worker that is bound to one core
// completes each write, and can be delayed for seconds while that core is busy.
func openDirect(name string, durable bool) (*os.File, error) {
	flag := os.O_WRONLY | unix.O_DIRECT
	if durable {
		flag |= unix.O_DSYNC
	}
	f, err := os.OpenFile(name, flag, 0)
	if err != nil {
		return nil, err
	}
	if err := checkDirect(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// checkDirect returns an error if the file system reports that it does not support direct I/O, or that it needs
// an alignment larger than Block. Many file systems report nothing, so tryDirect also makes a trial write.
func checkDirect(f *os.File) error {
	var s unix.Statx_t
	err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &s)
	if err != nil || s.Mask&unix.STATX_DIOALIGN == 0 {
		return nil // the kernel or the file system does not report the alignment
	}
	if s.Dio_offset_align == 0 {
		return errors.New("the file system does not support direct I/O")
	}
	if need := max(s.Dio_offset_align, s.Dio_mem_align); need > Block {
		return fmt.Errorf("the device requires writes in multiples of %d bytes, which is more than %d", need, Block)
	}
	return nil
}
