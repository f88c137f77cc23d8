// Package testdisk makes data directories cheap for tests that start many replicas.
package testdisk

import (
	"os"

	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// Cheapen gives the write-ahead logs of this process small segments, and moves its temporary directories into memory if
// there is room and TMPDIR is not set. Creating and syncing files otherwise takes more time than everything else in
// such tests. Call it from TestMain. Under make long it does nothing, so that the tests also run on real disks.
func Cheapen() {
	if longtest.Enabled() {
		return
	}
	testhook.UseSmallSegments()

	if dir := memoryDir(); dir != "" && os.Getenv("TMPDIR") == "" {
		_ = os.Setenv("TMPDIR", dir) // if this fails, the tests are merely slower
	}
}
