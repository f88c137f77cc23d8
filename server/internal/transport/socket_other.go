//go:build !linux && !darwin

package transport

import "net"

// limitUnsent does nothing, because this system has no such socket option.
func limitUnsent(net.Conn) {}
