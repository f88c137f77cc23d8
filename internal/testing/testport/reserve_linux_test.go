package testport

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

func TestAReservedPortOutlastsItsListeners(t *testing.T) {
	port := Reserve(t)
	for range 2 {
		ln := ListenOn(t, Addr(port))
		conn, err := net.Dial("tcp", Addr(port))
		if err != nil {
			t.Fatal(err)
		}
		_, _ = conn.Close(), ln.Close()
		if _, err := net.Dial("tcp", Addr(port)); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dialling without a listener: got %v, want ECONNREFUSED", err)
		}
		if _, err := reserve(t, port); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("reserving the port again: got %v, want EADDRINUSE", err)
		}
	}
}

// Without the reservations, dozens of these listeners and connections would get one of the ports.
func TestTheKernelGivesAReservedPortToNobodyElse(t *testing.T) {
	reserved := map[int]bool{}
	for range 200 {
		port := ReservePair(t, 101)
		reserved[port], reserved[port+101] = true, true
	}
	for range 2000 {
		ln, err := net.Listen("tcp", Addr(0))
		if err != nil {
			t.Fatal(err)
		}
		conn, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		_, _ = ln.Close(), conn.Close() // Closing in this order leaves no port in TIME_WAIT.
		for _, a := range []net.Addr{ln.Addr(), conn.LocalAddr()} {
			if reserved[a.(*net.TCPAddr).Port] {
				t.Fatalf("%v was handed out although it is reserved", a)
			}
		}
	}
}
