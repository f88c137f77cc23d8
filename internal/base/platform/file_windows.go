package platform

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/windows"
)

// OpenFile is like os.OpenFile, but the file can be renamed or removed while it is open. That needs the share mode
// FILE_SHARE_DELETE, which package os uses only for the files in an os.Root.
func OpenFile(name string, flag int, mode fs.FileMode) (*os.File, error) {
	dir, err := os.OpenRoot(filepath.Dir(name))
	if err != nil {
		return nil, err
	}
	defer func() { _ = dir.Close() }()

	f, err := dir.OpenFile(filepath.Base(name), flag, mode)
	if relative, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, &fs.PathError{Op: "open", Path: name, Err: relative.Err}
	}
	return f, err
}

// Truncate changes the size of f. It opens the file again, because a handle for appending lacks the right to do that.
func Truncate(f *os.File, size int64) error { return os.Truncate(f.Name(), size) }

// SyncDir only checks that dir exists, because Windows documents no way to sync a directory. See TrialWarning.
func SyncDir(dir string) error {
	_, err := os.Stat(dir)
	return err
}

// TryLock takes an exclusive lock on f without waiting. The lock does not keep anybody from reading the file.
func TryLock(f *os.File) error { return lock(f, windows.LOCKFILE_EXCLUSIVE_LOCK) }

// TryLockShared takes a shared lock on f without waiting.
func TryLockShared(f *os.File) error { return lock(f, 0) }

// Unlock releases the lock on f.
func Unlock(f *os.File) error {
	return windows.UnlockFileEx(windows.Handle(f.Fd()), 0, 1, 0, lockedByte())
}

func lock(f *os.File, flags uint32) error {
	err := windows.LockFileEx(windows.Handle(f.Fd()), flags|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, lockedByte())
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrLocked
	}
	return err
}

// lockedByte returns the position of the one byte that a lock covers. It is far beyond the end of the file, because
// Windows lets nobody else read a locked range.
func lockedByte() *windows.Overlapped { return &windows.Overlapped{Offset: math.MaxInt32} }

// CheckWritable returns an error if dir is missing. It does not evaluate access control lists.
func CheckWritable(dir string) error {
	_, err := os.Stat(dir)
	return err
}

// SameDevice reports whether two absolute paths without links are on the same drive.
func SameDevice(a, b string) bool {
	return strings.EqualFold(filepath.VolumeName(a), filepath.VolumeName(b))
}

// OwnerOf returns nil, because files have no numeric owners on Windows.
func OwnerOf(fs.FileInfo) *Owner { return nil }
