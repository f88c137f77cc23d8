package platform

import "golang.org/x/sys/unix"

func onMemoryFileSystem(path string) bool {
	var fs unix.Statfs_t
	if unix.Statfs(path, &fs) != nil {
		return false
	}

	kind := uint32(fs.Type) //nolint:gosec // The field's type depends on the processor, but its values have 32 bits.
	return kind == unix.TMPFS_MAGIC || kind == unix.RAMFS_MAGIC
}
