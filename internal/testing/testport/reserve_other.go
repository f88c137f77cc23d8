//go:build !linux

package testport

import "testing"

// reserve cannot have the kernel keep the port, because on these systems a listener cannot share a port with the socket
// that reserves it.
func reserve(t testing.TB, port int) (int, error) { return reserveAmongTests(t, port) }
