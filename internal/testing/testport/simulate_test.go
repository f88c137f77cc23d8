package testport

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

// connect returns both ends of a new connection.
func connect(t *testing.T, ln net.Listener) (client, server net.Conn) {
	t.Helper()
	client, err := Dial(t.Context(), ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if server, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	return client, server
}

func TestBytesInMemoryArriveInOrderAndBeforeTheEnd(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		client, server := connect(t, Listen(t))
		began := time.Now()
		for _, part := range []string{"one ", "", "two"} {
			if _, err := io.WriteString(client, part); err != nil {
				t.Fatal(err)
			}
		}
		client.Close()
		if got, err := io.ReadAll(server); err != nil || string(got) != "one two" || time.Since(began) != latency {
			t.Errorf("read %q, %v after %v, want all bytes after %v", got, err, time.Since(began), latency)
		}
		if _, err := client.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
			t.Errorf("reading from a closed connection: got %v, want net.ErrClosed", err)
		}
		time.Sleep(latency)
		if _, err := io.WriteString(server, "late"); !errors.Is(err, syscall.EPIPE) {
			t.Errorf("writing to a connection that the other end has closed: got %v, want EPIPE", err)
		}
	})
}

func TestAReadInMemoryEndsAtItsDeadline(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		client, _ := connect(t, Listen(t))
		deadline := time.Now().Add(time.Second)
		_ = client.SetDeadline(deadline)
		if _, err := client.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) || !time.Now().Equal(deadline) {
			t.Errorf("got error %v at %v, want a timeout at %v", err, time.Now(), deadline)
		}
	})
}

func TestAPortInMemoryRefusesConnectionsUntilItListensAgain(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		ln := Listen(t)
		addr := ln.Addr().String()
		ln.Close()
		if _, err := Dial(t.Context(), addr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("got error %v, want ECONNREFUSED", err)
		}
		connect(t, ListenOn(t, addr))
	})
}
