//go:build unix

package pbft

import (
	"os"
	"syscall"
)

// copyOwner gives a file the owner and the group of another one, as far as the caller may.
func copyOwner(f *os.File, from os.FileInfo) {
	if s, ok := from.Sys().(*syscall.Stat_t); ok && f.Chown(int(s.Uid), int(s.Gid)) != nil {
		_ = f.Chown(-1, int(s.Gid)) // only root may give a file away
	}
}
