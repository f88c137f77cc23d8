//go:build !linux

package membership

import (
	"net"
	"time"
)

// hopOf returns 0, because the kernel's estimate of the round trip is only read on Linux.
func hopOf(net.Conn) time.Duration { return 0 }
