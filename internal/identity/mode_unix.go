//go:build unix

package identity

import (
	"io/fs"
	"syscall"
)

// exposure returns what other users can do with a key file, or "" if it is private, and the mode
// to advise instead. A group may read a file that belongs to root: this is how Kubernetes passes
// a key to a process that does not run as root, which mode 0600 would lock out.
func exposure(info fs.FileInfo) (problem string, safe fs.FileMode) {
	mode, safe := info.Mode().Perm(), fs.FileMode(0o600)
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
