//go:build unix

package keys

import (
	"io/fs"
	"syscall"
)

// exposure describes what other users can do with a key file, and returns the mode to recommend instead. problem is ""
// if the file is private. A file that belongs to root may be readable by its group: that is how Kubernetes passes a key
// to a process that does not run as root, and mode 0600 would lock such a process out.
func exposure(info fs.FileInfo) (problem string, safe fs.FileMode) {
	mode := info.Mode().Perm()
	safe = fs.FileMode(0o600)
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && owner.Uid == 0 {
		safe |= mode & 0o040
	}
	switch {
	case mode&0o007 != 0:
		return "others can read it", 0o600
	case mode&0o040&^safe != 0:
		return "its group can read it", safe
	case mode&0o030 != 0:
		return "its group can write or execute it", safe
	}
	return "", safe
}
