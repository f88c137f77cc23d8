package file

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/internal/base/platform"
)

// ErrLocked is returned by Lock and LockReadOnly if somebody else holds a conflicting lock.
var ErrLocked = platform.ErrLocked

// Lock takes an exclusive lock on a file, creating the file if necessary, and writes the process ID to it. The
// lock is released by Close, or when the process exits. The file is never removed, because two processes could
// then lock different files with the same name.
func Lock(name string) (io.Closer, error) {
	f, err := platform.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := platform.TryLock(f); err != nil {
		if errors.Is(err, ErrLocked) {
			err = fmt.Errorf("%s is %w by %s: stop that process, or name another directory", name, ErrLocked, holder(f))
		} else {
			err = fmt.Errorf("lock %s: %w: name a directory on a local file system", name, err)
		}
		return nil, errors.Join(err, f.Close())
	}
	pid := strconv.Itoa(os.Getpid()) + "\n"
	err = f.Truncate(0)
	if err == nil {
		_, err = f.WriteAt([]byte(pid), 0)
	}
	if err != nil {
		err = fmt.Errorf("write the process id to %s: %w%s", name, cause(err), advice(err))
		return nil, errors.Join(err, f.Close())
	}
	return heldLock{f}, nil
}

// LockReadOnly takes a shared lock for a process that only reads. While that lock is held, calls to Lock fail.
// LockReadOnly changes nothing on disk: if the file does not exist or does not support locking, or if this user may
// not open it, it succeeds without taking a lock.
func LockReadOnly(name string) (io.Closer, error) {
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return io.NopCloser(nil), nil
	}
	if err != nil {
		return nil, err
	}
	err = platform.TryLockShared(f)
	switch {
	case errors.Is(err, ErrLocked):
		err = fmt.Errorf("%s is %w by %s: stop that process, or inspect a copy", name, ErrLocked, holder(f))
		return nil, errors.Join(err, f.Close())
	case err != nil:
		return io.NopCloser(nil), f.Close()
	}
	return sharedLock{f}, nil
}

// holder describes the process whose ID is in f, for use in an error message.
func holder(f *os.File) string {
	b := make([]byte, 20)
	n, _ := f.ReadAt(b, 0)
	pid, err := strconv.Atoi(strings.TrimSpace(string(b[:n])))
	switch {
	case err != nil:
		return "another process"
	case pid == os.Getpid():
		return fmt.Sprintf("this process, %d", pid)
	}
	return fmt.Sprintf("process %d", pid)
}

// heldLock is an exclusive lock that this process holds.
type heldLock struct{ f *os.File }

func (l heldLock) Close() error {
	return errors.Join(l.f.Truncate(0), unlockAndClose(l.f))
}

// sharedLock is a shared lock that this process holds.
type sharedLock struct{ f *os.File }

func (l sharedLock) Close() error { return unlockAndClose(l.f) }

// unlockAndClose releases the lock on f. Closing f would not be enough, because a child process that is just starting
// shares the open file, and would keep it locked until it executes its program.
func unlockAndClose(f *os.File) error { return errors.Join(platform.Unlock(f), f.Close()) }
