// Package testport gives tests ports of 127.0.0.1 that stay theirs while nothing listens on them.
//
// A port that a test merely closes may go to any listener or outgoing connection of the machine. Then
// a server of the test cannot start again, or its clients reach a server of another test.
//
// A test that runs in Simulate gets ports in memory instead, and a fake clock.
package testport

import (
	"net"
	"strconv"
	"testing"
)

// Addr returns the address of a port.
func Addr(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// Reserve returns a port that the kernel gives to nobody else until the test ends. Go programs can
// listen on it, one at a time. While none does, it refuses connections.
func Reserve(t testing.TB) int {
	t.Helper()
	port, err := reserveFor(t, 0)
	if err != nil {
		t.Fatalf("no port of 127.0.0.1 is free: %v", err)
	}
	return port
}

// reserveFor reserves the kind of port that the test uses, and any port for 0.
func reserveFor(t testing.TB, port int) (int, error) {
	if _, ok := simulated.Load(t); ok {
		return reserveInMemory(t, port)
	}
	return reserve(t, port)
}

// ReservePair reserves two ports with a distance between them, and returns the lower one.
func ReservePair(t testing.TB, distance int) int {
	t.Helper()
	for { // Reserve ends the test when the ports run out
		port := Reserve(t)
		if _, err := reserveFor(t, port+distance); err == nil {
			return port
		}
	}
}

// Listen listens on a newly reserved port. The caller closes the listener.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	return ListenOn(t, Addr(Reserve(t)))
}

// ListenOn does the same on the address of a reserved port.
func ListenOn(t testing.TB, addr string) net.Listener {
	t.Helper()
	var ln net.Listener
	var err error
	if _, ok := simulated.Load(t); ok {
		ln, err = listenInMemory(addr)
	} else {
		ln, err = net.Listen("tcp", addr)
	}
	if err != nil {
		t.Fatal(err)
	}
	return ln
}
