package testport

import (
	"io"
	"testing"
	"time"
)

func TestALinkDelaysLimitsAndCounts(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		ln := Listen(t)
		defer ln.Close()
		addr := ln.Addr().String()
		Shape(t, addr, Link{Delay: time.Second, BytesPerSecond: 100})
		began := time.Now()
		client, err := Dial(t.Context(), addr)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		server, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		for range 2 {
			if _, err := client.Write(make([]byte, 200)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := io.ReadFull(server, make([]byte, 400)); err != nil {
			t.Fatal(err)
		}
		// The handshake takes 2 s, sending takes 4 s, and the last byte travels for 1 s.
		if took := time.Since(began); took != 7*time.Second {
			t.Errorf("the bytes arrived after %v, want 7s", took)
		}
		if got, want := TrafficOf(t, addr), (Traffic{Connections: 1, In: 400}); got != want {
			t.Errorf("the traffic is %+v, want %+v", got, want)
		}
	})
}
