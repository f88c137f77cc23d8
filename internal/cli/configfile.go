package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"github.com/pbft-go/pbft/internal/base/files"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/internal/cluster/config"
)

// This file updates a user's pbft.yaml in place, and keeps its comments, its mode and its owner.

// WriteConfig changes some keys of a configuration file to their values in next.
func WriteConfig(name string, changed []string, next *config.Config, warn func(string)) error {
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	text, err = editFile(name, text, changed, next)
	if err != nil {
		warn(fmt.Sprintf("rewriting %s from scratch, without its comments: %v", name, err))
		text, err = next.YAML()
		if err != nil {
			return err
		}
		if _, err := config.Parse(name, text); err != nil {
			return err
		}
	}
	return ReplaceFile(name, next.MarkJoining(next.MarkPasswords(text)))
}

// ReplaceFile replaces the contents of a file atomically. It follows symbolic links, and keeps the
// file's mode and, if the caller may set it, its owner.
func ReplaceFile(name string, text []byte) error {
	name, err := filepath.EvalSymlinks(name)
	if err != nil {
		return err
	}
	info, err := os.Stat(name)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", name)
	}

	return files.Replace(name, func(f *os.File) error {
		copyOwner(f, info)
		return errors.Join(files.Bytes(text)(f), f.Chmod(info.Mode().Perm()))
	})
}

// copyOwner gives f the owner and group of another file, as far as the caller is permitted to.
func copyOwner(f *os.File, from os.FileInfo) {
	if owner := platform.OwnerOf(from); owner != nil && f.Chown(owner.Uid, owner.Gid) != nil {
		_ = f.Chown(-1, owner.Gid) // Only root may change the owner, so try the group alone.
	}
}

// FormerVersions returns the names of the earlier versions that were kept of a file, oldest first, and the name for the
// next.
func FormerVersions(name string) (names []string, next string) {
	for {
		next = fmt.Sprintf("%s.old-%d", name, len(names)+1)
		if _, err := os.Lstat(next); err != nil {
			return names, next
		}
		names = append(names, next)
	}
}

var keptName = regexp.MustCompile(`\.(original|old-[0-9]+)$`)

// IsFormerVersion reports whether a name is like those that [FormerVersions] and [KeepOriginal] give to the earlier
// versions of a file.
func IsFormerVersion(name string) bool { return keptName.MatchString(name) }

// CopyFile copies a file, with its mode and owner, to a name that must not be in use.
func CopyFile(from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}

	return files.Create(to, info.Mode().Perm(), func(f *os.File) error {
		copyOwner(f, info)
		return files.Bytes(text)(f)
	})
}

// OldestVersion returns the name of the oldest version that was kept of a file, or "" if there is none.
func OldestVersion(name string) string {
	for _, kept := range []string{name + ".original", name + ".old-1"} {
		if _, err := os.Lstat(kept); err == nil {
			return kept
		}
	}
	return ""
}

// KeepOriginal copies a configuration file that has never been updated, because audits rest on the founding file. It
// returns the name of the copy, or "" if none was needed.
func KeepOriginal(name string) (kept string, err error) {
	if OldestVersion(name) != "" {
		return "", nil
	}
	kept = name + ".original"
	if err = CopyFile(name, kept); errors.Is(err, os.ErrExist) {
		return "", nil
	}
	return kept, err
}
