// Package testport reserves ports on 127.0.0.1 for a test, and keeps them reserved even while nothing listens on them.
// It also has the connections with which tests call such a port.
//
// A port that a test merely closes may be taken by any other listener or outgoing connection on the machine. The test's
// server then cannot restart, or its clients reach a server that belongs to another test.
//
// A test that runs in [Simulate] gets in-memory ports and a fake clock instead. [Shape] adds delay and a bandwidth
// limit to such a port.
package testport

import (
	"net"
	"strconv"
	"testing"
)

// Addr returns the address of a port.
func Addr(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// Reserve returns a port that the kernel will not assign to anyone else until the test ends. Go programs can listen on
// it, one at a time. While none is listening, connections to it are refused.
func Reserve(t testing.TB) int {
	t.Helper()
	port, err := reserveFor(t, 0)
	if err != nil {
		t.Fatalf("no port of 127.0.0.1 is free: %v", err)
	}
	return port
}

// reserveFor reserves an in-memory port if the test runs in Simulate, and a real one otherwise. If port is 0, it
// chooses a free one.
func reserveFor(t testing.TB, port int) (int, error) {
	if _, ok := simulated.Load(t); ok {
		return reserveInMemory(t, port)
	}
	return reserve(t, port)
}

// ReservePair reserves two ports that are the given distance apart, and returns the lower one.
func ReservePair(t testing.TB, distance int) int {
	t.Helper()
	for { // Reserve fails the test if the ports run out.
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

// ListenOn listens on the address of a port that is already reserved. The caller closes the listener.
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
