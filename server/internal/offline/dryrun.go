package offline

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"

	"github.com/pbft-go/pbft/config"
)

// RehearseSeal is like Seal, but does its work in a temporary directory, which it deletes. The result names the
// directory that Seal would create. Its Vote is empty, because the replica has not committed itself to the state.
func RehearseSeal(o SealOptions) (s *Sealed, err error) {
	dir, err := o.Config.LocateData(o.Index)
	if err != nil {
		return nil, err
	}

	err = inScratch(o.Config, func(scratch *config.Config) error {
		o.Config = scratch
		s, err = Seal(o)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := checkAbsent(dir); err != nil {
		return nil, err
	}

	s.Dir = dir
	s.Vote = ""
	return s, nil
}

// RehearseRestore is like Restore, but does its work in a temporary directory, which it deletes. The result names the
// directories that Restore would create, but contains no votes.
func RehearseRestore(o RestoreOptions) (done *Restored, err error) {
	var dirs []string
	for _, i := range slices.Sorted(maps.Keys(o.KeyFiles)) {
		dir, err := o.Config.LocateData(i)
		if err != nil {
			return nil, err
		}
		if err := (&restoreDir{path: dir}).checkUnused(); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		dirs = append(dirs, dir)
	}
	err = inScratch(o.Config, func(scratch *config.Config) error {
		o.Config = scratch
		done, err = Restore(o)
		return err
	})
	if err != nil {
		return nil, err
	}
	for i, s := range done.Replicas {
		s.Dir = dirs[i]
		s.Vote = ""
	}
	return done, nil
}

// inScratch calls f with a copy of c whose data directory is a temporary one.
func inScratch(c *config.Config, f func(*config.Config) error) error {
	dir, err := os.MkdirTemp("", "pbftd-dry-run-*")
	if err != nil {
		return fmt.Errorf("a dry run needs a temporary directory, which TMPDIR can name: %w", err)
	}
	scratch := *c
	scratch.DataDir = dir
	return errors.Join(f(&scratch), os.RemoveAll(dir))
}
