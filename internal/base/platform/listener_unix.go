//go:build unix

package platform

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// HasBacklog reports whether connections are waiting to be accepted. It returns false if it cannot tell.
func HasBacklog(ln net.Listener) (waiting bool) {
	socket, ok := ln.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}

	_ = raw.Control(func(fd uintptr) { // This fails only if the listener is closed.
		ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		waiting = err == nil && ready > 0
	})
	return waiting
}
