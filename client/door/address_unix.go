//go:build unix

package door

import (
	"sync"
	"syscall"
)

// umaskLock keeps one caller from restoring the mask that another has set.
var umaskLock sync.Mutex

// makeNewFilesPrivate makes the files that the process creates inaccessible to other users, until restore is called.
func makeNewFilesPrivate() (restore func()) {
	umaskLock.Lock()
	before := syscall.Umask(0o077)
	return func() {
		syscall.Umask(before)
		umaskLock.Unlock()
	}
}
