package platform

import (
	"errors"
	"slices"
	"syscall"

	"golang.org/x/sys/windows"
)

// equivalents lists what Windows returns instead of each POSIX error. Package syscall declares the POSIX names on
// Windows too, but the system never returns their values.
var equivalents = map[syscall.Errno][]syscall.Errno{
	syscall.EADDRNOTAVAIL: {windows.WSAEADDRNOTAVAIL},
	syscall.EAFNOSUPPORT:  {windows.WSAEAFNOSUPPORT},
	syscall.ECONNREFUSED:  {windows.WSAECONNREFUSED},
	syscall.ECONNRESET:    {windows.WSAECONNRESET, windows.WSAECONNABORTED},
	syscall.ENOSPC:        {windows.ERROR_DISK_FULL, windows.ERROR_HANDLE_DISK_FULL},
}

// IsErrno reports whether err is the given POSIX error, or this system's equivalent.
func IsErrno(err error, errno syscall.Errno) bool {
	matches := func(e syscall.Errno) bool { return errors.Is(err, e) }
	return matches(errno) || slices.ContainsFunc(equivalents[errno], matches)
}
