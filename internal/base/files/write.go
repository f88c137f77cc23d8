// Package files writes files so that they survive a power failure, and decodes the text that people save in them.
package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/pbft-go/pbft/internal/base/platform"
)

// syncDir is a variable so that tests can see what a power failure would keep.
var syncDir = platform.SyncDir

// A Filler writes the contents of a new file. It need not sync the file, and must not close it.
type Filler func(*os.File) error

// Bytes returns a Filler that writes the given contents.
func Bytes(contents []byte) Filler {
	return func(f *os.File) error {
		_, err := f.Write(contents)
		return err
	}
}

// Create writes a file that must not exist yet. If it fails, it leaves no file behind.
func Create(name string, mode fs.FileMode, fill Filler) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}

	err = complete(f, fill)
	if err == nil {
		err = syncUsersDir(filepath.Dir(name))
	}
	if err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}

// Replace creates or replaces a file in a user's directory. After a crash, the file has either its old or its new
// contents, and a draft named NAME.*.part may remain. Only its owner can read the new file, unless fill changes that.
func Replace(name string, fill Filler) error {
	draft, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".*.part")
	if err != nil {
		return err
	}
	return replace(name, draft, fill, syncUsersDir)
}

// ReplaceOwn is like Replace, for a directory that belongs to the server. The draft is always NAME.tmp, so that crashes
// cannot fill the disk with drafts. Only one goroutine at a time may therefore write a given file.
func ReplaceOwn(name string, fill Filler) error {
	draft, err := os.OpenFile(name+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	return replace(name, draft, fill, syncDir)
}

func replace(name string, draft *os.File, fill Filler, sync func(dir string) error) error {
	err := complete(draft, fill)
	if err == nil {
		err = os.Rename(draft.Name(), name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(draft.Name()))
	}

	if err := sync(filepath.Dir(name)); err != nil {
		return fmt.Errorf("sync its directory: %w", err)
	}
	return nil
}

// complete fills, syncs and closes a file.
func complete(f *os.File, fill Filler) error {
	err := fill(f)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// syncUsersDir syncs a directory if that is possible. A user may choose one that can be written but not opened, or a
// shared file system that cannot sync directories.
func syncUsersDir(dir string) error {
	err := syncDir(dir)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) {
		return nil
	}
	return err
}
