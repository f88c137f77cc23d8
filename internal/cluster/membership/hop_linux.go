package membership

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// hopOf returns the kernel's estimate of a connection's round trip, or 0 if there is none.
func hopOf(conn net.Conn) (hop time.Duration) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return 0
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) { // If this fails, hop stays 0.
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			hop = time.Duration(info.Rtt) * time.Microsecond
		}
	})
	return hop
}
