package longtest

import "golang.org/x/sys/unix"

// memoryNeeded is the number of bytes that must be free. It covers the tests' files, plus the reserve below which a
// replica refuses requests.
const memoryNeeded = 2 << 30

// memoryDir returns a writable directory in memory, or "" if there is none with enough room.
func memoryDir() string {
	const dir = "/dev/shm"

	var fs unix.Statfs_t
	if unix.Access(dir, unix.W_OK) != nil || unix.Statfs(dir, &fs) != nil {
		return ""
	}
	if float64(fs.Bavail)*float64(fs.Bsize) < memoryNeeded {
		return ""
	}
	return dir
}
