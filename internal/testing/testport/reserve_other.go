//go:build !linux

package testport

import (
	"net"
	"testing"
)

// reserve only finds a port that is free at the moment, because on these systems a listener cannot share a port with
// the socket that reserves it.
func reserve(_ testing.TB, port int) (int, error) {
	ln, err := net.Listen("tcp", Addr(port))
	if err != nil {
		return 0, err
	}
	return ln.Addr().(*net.TCPAddr).Port, ln.Close()
}
