package longtest

import (
	"os"

	"github.com/pbft-go/pbft/internal/base/testhook"
)

// This file makes data directories cheap for tests that start many replicas.

// CheapenDisks gives the write-ahead logs of this process small segments, and moves its temporary directories into
// memory if there is room and TMPDIR is not set. Creating and syncing files otherwise takes more time than everything
// else in such tests. Call it from TestMain. Under make long it does nothing, so that the tests also run on real disks.
func CheapenDisks() {
	if Enabled() {
		return
	}
	testhook.UseSmallSegments()

	if dir := memoryDir(); dir != "" && os.Getenv("TMPDIR") == "" {
		_ = os.Setenv("TMPDIR", dir) // if this fails, the tests are merely slower
	}
}
