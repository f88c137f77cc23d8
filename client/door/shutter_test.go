package door

import (
	"errors"
	"net"
	"testing"
)

func TestAShutterRefusesConnectionsWithoutEndingItsServer(t *testing.T) {
	addr := "127.0.0.1:0"
	var busy error
	s, err := NewShutter(func() (net.Listener, error) {
		if busy != nil {
			return nil, busy
		}
		return net.Listen("tcp", addr)
	})
	if err != nil {
		t.Fatal(err)
	}
	addr = s.Addr().String()

	accepted := make(chan error)
	go func() {
		for {
			conn, err := s.Accept()
			accepted <- err
			if err != nil {
				return
			}
			conn.Close()
		}
	}()

	want := func(open bool) {
		t.Helper()
		conn, err := net.Dial("tcp", addr)
		if (err == nil) != open {
			t.Fatalf("dialling returned %v, but the port should be open: %t", err, open)
		}
		if open {
			defer conn.Close()
			if err := <-accepted; err != nil {
				t.Fatalf("Accept failed: %v", err)
			}
		}
	}
	set := func(open bool, want error) {
		t.Helper()
		if err := s.set(open); !errors.Is(err, want) {
			t.Fatalf("set(%t) returned %v, want %v", open, err, want)
		}
	}

	want(true)
	set(false, nil)
	want(false)

	busy = errors.New("the address is in use")
	set(true, busy)
	busy = nil
	set(true, nil)
	want(true)

	set(false, nil)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-accepted; !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close, Accept returned %v, want net.ErrClosed", err)
	}
	set(true, nil)
	want(false)
}
