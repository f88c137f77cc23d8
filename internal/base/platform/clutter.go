package platform

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
)

// clutter holds the patterns for IsClutter, in lower case. All of them apply on every system, because directories are
// shared with containers and copied between machines. Other hidden files are not clutter: they may be all that shows
// a directory to be somebody's home or repository.
var clutter = []string{
	// Linux and file servers
	"lost+found", ".directory", ".trash-*", ".snapshot", ".zfs",
	// macOS
	".ds_store", "._*", ".localized", "icon\r", ".volumeicon.icns", ".apdisk",
	".spotlight-v100", ".fseventsd", ".trashes", ".temporaryitems", ".documentrevisions-v100",
	// Windows
	"desktop.ini", "thumbs.db", "$recycle.bin", "system volume information",
}

// IsClutter reports whether a directory entry is one that a file system or a file manager creates by itself.
func IsClutter(name string) bool {
	name = strings.ToLower(name)
	return slices.ContainsFunc(clutter, func(pattern string) bool {
		matches, _ := path.Match(pattern, name) // The patterns are valid.
		return matches
	})
}

// ReadDir is like os.ReadDir, but leaves out clutter. Use it to decide whether a directory is empty.
func ReadDir(dir string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(dir)
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return IsClutter(e.Name()) }), err
}
