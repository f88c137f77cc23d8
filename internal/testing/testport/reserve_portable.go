package testport

import (
	"math/rand/v2"
	"net"
	"testing"
)

// These ports lie below 49152, where the ports begin that macOS and Windows assign by themselves.
const (
	firstQuietPort = 40000
	quietPorts     = 8000
)

// reserveAmongTests keeps a TCP port from all other tests on this machine. If port is 0, it chooses one that the system
// will not give to an outgoing connection either.
func reserveAmongTests(t testing.TB, port int) (_ int, err error) {
	if port != 0 {
		return port, lockPort(t, port)
	}

	start := rand.IntN(quietPorts)
	for i := range quietPorts {
		port = firstQuietPort + (start+i)%quietPorts
		if err = lockPort(t, port); err == nil {
			return port, nil
		}
	}
	return 0, err
}

// lockPort holds the UDP port of the same number until the test ends, as a lock that works across processes. It fails
// if either that or the TCP port is in use.
func lockPort(t testing.TB, port int) error {
	lock, err := net.ListenPacket("udp", Addr(port))
	if err != nil {
		return err
	}
	t.Cleanup(func() { _ = lock.Close() })

	ln, err := net.Listen("tcp", Addr(port))
	if err != nil {
		return err
	}
	return ln.Close()
}
