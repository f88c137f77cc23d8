// Package platform hides the differences between Linux, macOS and Windows that concern more than one package.
//
// The files are:
//   - file_*.go open, lock, sync and examine files.
//   - memory*.go recognise the file systems that are in memory.
//   - clutter.go recognises the files that a system leaves in any directory.
//   - dumps_*.go forbid core dumps.
//   - errno_*.go recognise a system's errors.
//   - listener_*.go find out whether connections are waiting to be accepted.
//   - terminal.go finds out whether this process has a terminal.
//   - usage*.go measure this process.
package platform

import (
	"errors"
	"runtime"
)

// Windows reports whether this is a build for Windows.
const Windows = runtime.GOOS == "windows"

// TrialWarning is what a server tells its user on Windows, where SyncDir does nothing and files have no modes.
const TrialWarning = "on Windows, the server is for trials only, because a power failure can lose its data, " +
	"and it does not check who can read its keys; run production replicas on Linux"

// ErrLocked is returned by TryLock and TryLockShared if somebody else holds a conflicting lock.
var ErrLocked = errors.New("locked")

// An Owner is the user and the group that a file belongs to.
type Owner struct {
	Uid, Gid int
}
