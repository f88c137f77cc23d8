package testport

import (
	"fmt"
	"os"
)

// OpenFiles counts the open files of a process on Linux. Our programs forbid core dumps, so only root can list their
// files, but from Linux 6.2 on, anybody can count them.
func OpenFiles(pid int) (int, error) {
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	if info, err := os.Stat(dir); err == nil && info.Size() > 0 {
		return int(info.Size()), nil
	}

	open, err := os.ReadDir(dir)
	if err != nil {
		return 0, fmt.Errorf("counting open files needs root, or Linux 6.2 or newer: %w", err)
	}
	return len(open), nil
}
