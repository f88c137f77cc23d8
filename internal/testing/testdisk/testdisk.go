// Package testdisk makes data directories cheap for tests that start many replicas.
package testdisk

import (
	"os"

	"golang.org/x/sys/unix"

	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

const (
	// memoryDir is where Linux systems mount an in-memory file system.
	memoryDir = "/dev/shm"
	// memoryNeeded is the number of bytes that must be free there. It covers the tests' files, plus the reserve
	// below which a replica refuses requests.
	memoryNeeded = 2 << 30
)

// Cheapen gives the write-ahead logs of this process small segments, and moves its temporary directories into memory if
// there is room and TMPDIR is not set. Creating and syncing files otherwise takes more time than everything else in
// such tests. Call it from TestMain. Under make long it does nothing, so that the tests also run on real disks.
func Cheapen() {
	if longtest.Enabled() {
		return
	}
	testhook.UseSmallSegments()
	var fs unix.Statfs_t
	if os.Getenv("TMPDIR") != "" || unix.Access(memoryDir, unix.W_OK) != nil || unix.Statfs(memoryDir, &fs) != nil {
		return
	}
	if float64(fs.Bavail)*float64(fs.Bsize) >= memoryNeeded {
		_ = os.Setenv("TMPDIR", memoryDir) // if this fails, the tests are merely slower
	}
}
