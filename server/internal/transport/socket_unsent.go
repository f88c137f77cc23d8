//go:build linux || darwin

package transport

import (
	"net"

	"golang.org/x/sys/unix"
)

// limitUnsent applies maxUnsent to a TCP connection. It ignores errors, because the link still works without the limit:
// votes merely wait longer when it is saturated.
func limitUnsent(c net.Conn) {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent)
	})
}
