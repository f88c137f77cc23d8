//go:build !quick && !linux

package command

import "testing"

func TestAJobRunsUnderLockAsUnderFlock(t *testing.T) {
	t.Skip("these tests need flock, setsid and /proc, which only Linux has")
}
