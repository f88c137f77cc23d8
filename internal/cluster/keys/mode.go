package keys

import (
	"fmt"
	"io/fs"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/platform"
)

// checkMode returns an error if other users have access to a key file.
func checkMode(name string, info fs.FileInfo) error {
	if platform.Windows { // Its modes are made up, and do not restrict readers.
		return nil
	}

	problem, safe := exposure(info)
	if problem == "" {
		return nil
	}

	// No tool creates an executable key, but a file system that stores no modes usually shows every file as executable.
	mode := info.Mode().Perm()
	if mode&0o100 != 0 {
		problem += ". If it is on a file system without modes, such as a Windows drive under WSL or a USB stick, " +
			"chmod has no effect, so move your files to your home directory first. To make the key private"
	}
	return fmt.Errorf("key file %s has mode %04o, so %s: run chmod %o %s",
		name, mode, problem, safe, escape.ShellWord(name))
}

// exposure describes what other users can do with a key file, and returns the mode to recommend instead. problem is ""
// if the file is private. A file that belongs to root may be readable by its group: that is how Kubernetes passes a key
// to a process that does not run as root, and mode 0600 would lock such a process out.
func exposure(info fs.FileInfo) (problem string, safe fs.FileMode) {
	mode := info.Mode().Perm()
	safe = fs.FileMode(0o600)
	if owner := platform.OwnerOf(info); owner != nil && owner.Uid == 0 {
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
