package command

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/internal/base/platform"
)

// A service runs as a user of its own, but its operator is usually root. Data that root creates must belong to that
// user, or the replica could not open it once everybody has committed to it.

// serviceUser returns the owner of a data directory, or of its nearest parent that exists. It returns nil unless this
// process runs as root and the owner is somebody else.
func serviceUser(dir string) *platform.Owner {
	info, err := os.Stat(dir)
	if parent := filepath.Dir(dir); err != nil && parent != dir {
		return serviceUser(parent)
	}
	if err != nil || os.Geteuid() != 0 {
		return nil
	}
	if owner := platform.OwnerOf(info); owner != nil && owner.Uid != 0 {
		return owner
	}
	return nil
}

// createFor calls create, which fills dir. Unless owner is nil, it then gives that user the directory, its contents,
// and any of its parents that had to be created.
func createFor(owner *platform.Owner, dir string, create func() error) error {
	if owner == nil {
		return create()
	}
	for dir != filepath.Dir(dir) && !exists(filepath.Dir(dir)) {
		dir = filepath.Dir(dir)
	}
	parent, err := os.OpenRoot(filepath.Dir(dir)) // The user's links must not lead root to other files.
	if err != nil {
		return err
	}
	defer func() { _ = parent.Close() }()
	if err = create(); !exists(dir) {
		return err
	}
	return errors.Join(err, fs.WalkDir(parent.FS(), filepath.Base(dir), func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return parent.Lchown(name, owner.Uid, owner.Gid)
	}))
}
