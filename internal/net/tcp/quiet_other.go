//go:build !linux || race

package tcp

import "net"

// Quiet returns c. Other systems have no raw system calls, and the race detector has to see every read and write.
func Quiet(c net.Conn) net.Conn { return c }
