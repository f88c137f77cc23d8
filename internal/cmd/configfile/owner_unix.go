//go:build unix

package configfile

import (
	"os"
	"syscall"
)

// copyOwner gives f the owner and group of another file, as far as the caller is permitted to.
func copyOwner(f *os.File, from os.FileInfo) {
	if s, ok := from.Sys().(*syscall.Stat_t); ok && f.Chown(int(s.Uid), int(s.Gid)) != nil {
		_ = f.Chown(-1, int(s.Gid)) // Only root may change the owner, so try the group alone.
	}
}
