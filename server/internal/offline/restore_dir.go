package offline

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// These are the names of special entries in a data directory that is being restored.
const (
	restoringName = "restoring"    // restoringName is the subdirectory in which the data is built.
	identityName  = "replica.yaml" // identityName is the file that marks a directory as a replica's.
	dirLockName   = "LOCK"         // dirLockName is the lock file, which a running replica also holds.
)

// A restoreDir is a data directory that Restore fills. The data is built inside it, and not beside
// it, because the directory may be a mount point.
type restoreDir struct {
	path string
	made bool // made is true if the directory did not exist before.
	lock io.Closer
}

// openRestoreDir locks the data directory of a replica, and removes what an interrupted restore
// has left in it.
func openRestoreDir(c *config.Config, index int) (*restoreDir, error) {
	path, err := c.LocateData(index)
	if err != nil {
		return nil, err
	}
	_, err = os.Stat(path)
	d := &restoreDir{path: path, made: errors.Is(err, fs.ErrNotExist)}
	if err := file.OS().MkdirAll(path); err != nil {
		return nil, err
	}
	if err := d.checkUnused(); err != nil { // check first, so that no lock file is left among unrelated files
		return nil, err
	}
	d.lock, err = file.Lock(filepath.Join(path, dirLockName))
	if err != nil {
		return nil, err
	}
	err = d.checkUnused()
	if err == nil {
		err = d.clear()
	}
	if err != nil {
		return nil, errors.Join(err, d.lock.Close())
	}
	return d, nil
}

func (d *restoreDir) work() string { return filepath.Join(d.path, restoringName) }

// contents returns the names in a directory, except for those that even an unused directory may contain.
func contents(dir string) (names []string, err error) {
	entries, err := platform.ReadDir(dir)
	for _, e := range entries {
		if name := e.Name(); name != dirLockName {
			names = append(names, name)
		}
	}
	return names, err
}

// checkUnused returns an error unless the directory is empty or holds an unfinished restore.
func (d *restoreDir) checkUnused() error {
	names, err := contents(d.path)
	if err == nil && len(names) > 0 && (!slices.Contains(names, restoringName) || slices.Contains(names, identityName)) {
		return fmt.Errorf("%s already exists and is not empty: give the new cluster a data_dir of its own (%w)",
			d.path, fs.ErrExist)
	}
	return err
}

// clear empties the directory. The subdirectory goes last, because it marks the rest as unfinished.
func (d *restoreDir) clear() error {
	names, err := contents(d.path)
	for _, name := range names {
		if name != restoringName && err == nil {
			err = os.RemoveAll(filepath.Join(d.path, name))
		}
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(d.work())
}

// commit moves the data into place. The identity file is moved last, so any directory that has one is complete.
func (d *restoreDir) commit() error {
	names, err := contents(d.work())
	if err != nil {
		return err
	}
	disk := file.OS()
	names = slices.DeleteFunc(names, func(name string) bool { return name == identityName })
	for _, name := range append(names, identityName) {
		if err := os.Rename(filepath.Join(d.work(), name), filepath.Join(d.path, name)); err != nil {
			return err
		}
		if err := disk.SyncDir(d.path); err != nil {
			return err
		}
	}
	return os.RemoveAll(d.work())
}

// close unlocks the directory. Unless keep is true, it first removes everything that Restore created.
func (d *restoreDir) close(keep bool) (err error) {
	switch {
	case keep:
	case d.made:
		err = os.RemoveAll(d.path)
	default:
		err = d.clear()
	}
	return errors.Join(err, d.lock.Close())
}
