//go:build unix

package platform

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// OpenFile is like os.OpenFile, but on every system the file can be renamed or removed while it is open.
func OpenFile(name string, flag int, mode fs.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, mode)
}

// Truncate changes the size of f, even if it was opened for appending.
func Truncate(f *os.File, size int64) error { return f.Truncate(size) }

// SyncDir makes the entries of dir durable.
func SyncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// TryLock takes an exclusive lock on f without waiting. The lock does not keep anybody from reading the file.
func TryLock(f *os.File) error { return flock(f, unix.LOCK_EX) }

// TryLockShared takes a shared lock on f without waiting.
func TryLockShared(f *os.File) error { return flock(f, unix.LOCK_SH) }

// Unlock releases the lock on f.
func Unlock(f *os.File) error { return flock(f, unix.LOCK_UN) }

func flock(f *os.File, how int) error {
	for {
		err := unix.Flock(int(f.Fd()), how|unix.LOCK_NB)
		if errors.Is(err, unix.EWOULDBLOCK) {
			return ErrLocked
		}
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// CheckWritable returns an error if dir is missing, or if this user cannot write to it.
func CheckWritable(dir string) error { return unix.Access(dir, unix.W_OK) }

// SameDevice reports whether two absolute paths without links are known to be on the same device.
func SameDevice(a, b string) bool {
	var first, second unix.Stat_t
	return unix.Stat(a, &first) == nil && unix.Stat(b, &second) == nil && first.Dev == second.Dev
}

// OwnerOf returns the owner of a file, or nil if that is unknown.
func OwnerOf(info fs.FileInfo) *Owner {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return nil
	}
	return &Owner{Uid: int(stat.Uid), Gid: int(stat.Gid)}
}
