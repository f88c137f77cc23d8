package command

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/pbft-go/pbft/internal/base/platform"
)

const (
	// dataName is the directory next to the configuration file that holds the replicas' data.
	dataName = "data"

	// ignoreName is the file that keeps a cluster's secrets out of git.
	ignoreName = ".gitignore"

	// unfinishedName marks a directory that restore has not completed. The last step renames it
	// to the configuration file, so a directory is never both usable and marked.
	unfinishedName = defaultConfig + ".restoring"
)

// A clusterDir is the directory that restore fills with the files of a new cluster.
type clusterDir struct {
	path       string
	made       bool     // made is true if the directory did not exist before.
	unfinished *os.File // unfinished is kept locked, so that another restore does not consider the directory abandoned.
}

// openClusterDir claims a directory that is missing or empty, or that an interrupted restore has
// left behind.
func openClusterDir(path string) (*clusterDir, error) {
	_, err := os.Stat(path)
	d := &clusterDir{path: path, made: errors.Is(err, fs.ErrNotExist)}
	if err := os.MkdirAll(path, 0o755); err != nil {
		return nil, err
	}
	if _, err := d.leftovers(); err != nil { // Check first, so that the file is not left among unrelated ones.
		return nil, err
	}
	//nolint:gosec // The configuration is public.
	d.unfinished, err = platform.OpenFile(filepath.Join(path, unfinishedName), os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	err = platform.TryLock(d.unfinished)
	if errors.Is(err, platform.ErrLocked) {
		err = fmt.Errorf("another restore is filling %s: wait for it, or name another directory", path)
	} else { // Any other error means that locks are unsupported, which is reported when the data directories are opened.
		err = d.clear()
	}
	if err != nil {
		return nil, errors.Join(err, d.unfinished.Close())
	}
	return d, nil
}

// leftovers returns the files of an unfinished restore. It fails if the directory has any others.
func (d *clusterDir) leftovers() (names []string, err error) {
	entries, err := platform.ReadDir(d.path)
	if err != nil {
		return nil, err
	}
	marked := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == unfinishedName })
	for _, e := range entries {
		name := e.Name()
		isKey, _ := filepath.Match("replica-*.pem", name) // The pattern is valid.
		switch {
		case name == unfinishedName:
		case marked && (isKey || slices.Contains([]string{adminKey, certificates, dataName, ignoreName}, name)):
			names = append(names, name)
		default:
			return nil, fmt.Errorf("%s already exists and contains %s: name another directory, or an empty one (%w)",
				d.path, name, fs.ErrExist)
		}
	}
	return names, nil
}

// clear removes the files of an unfinished restore, except the one that says so.
func (d *clusterDir) clear() error {
	names, err := d.leftovers()
	for _, name := range names {
		err = errors.Join(err, os.RemoveAll(filepath.Join(d.path, name)))
	}
	return err
}

// commit completes the directory by writing text to the file unfinishedName, which then becomes the configuration.
func (d *clusterDir) commit(text []byte) error {
	if err := d.unfinished.Truncate(0); err != nil {
		return err
	}
	if _, err := d.unfinished.Write(text); err != nil {
		return err
	}
	if err := d.unfinished.Sync(); err != nil {
		return err
	}
	if err := os.Rename(d.unfinished.Name(), filepath.Join(d.path, defaultConfig)); err != nil {
		return err
	}
	return errors.Join(platform.SyncDir(d.path), d.unfinished.Close())
}

// abandon removes everything that restore has written, including the directory itself if restore created it.
func (d *clusterDir) abandon() error {
	err := d.clear()
	if err == nil {
		err = os.Remove(d.unfinished.Name())
	}
	_ = d.unfinished.Close() // On Windows, the open file could keep the directory from being removed.

	if err == nil && d.made {
		err = os.Remove(d.path)
	}
	return err
}
