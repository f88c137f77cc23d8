package platform

import (
	"path/filepath"

	"github.com/pbft-go/pbft/internal/base/testhook"
)

// InMemory reports whether a file or a directory is known to be on a file system that a reboot empties, such as tmpfs.
// It follows links. For a path that does not exist, it examines the nearest parent that does.
func InMemory(path string) bool {
	resolved, err := filepath.EvalSymlinks(path)
	if err != nil {
		return path != filepath.Dir(path) && InMemory(filepath.Dir(path))
	}

	if inMemory, isSet := testhook.InMemory(resolved); isSet {
		return inMemory
	}
	return onMemoryFileSystem(resolved)
}
