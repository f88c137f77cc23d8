package oneport

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// TestAHandshakeThatWaitsForItsTurnKeepsItsPlace checks that a later connection from the same source is refused instead
// of displacing the handshake.
func TestAHandshakeThatWaitsForItsTurnKeepsItsPlace(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	hello, waits, turn := []byte{tlsFirstByte, 3, 1, 0}, make(chan struct{}), make(chan struct{})
	m := New(ln, Options{MaxSource: 1, Timeout: time.Hour, Secure: func(c net.Conn) (net.Conn, error) {
		_, _ = io.ReadFull(c, make([]byte, len(hello)))
		close(waits)
		<-turn
		_, err := c.Write(hello)
		return c, err
	}})
	served := make(chan error)
	go func() { served <- m.Serve() }()
	defer func() { _, _ = m.Close(), <-served }()
	connect := func() net.Conn {
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_ = c.SetDeadline(time.Now().Add(patience))
		return c
	}
	first := connect()
	_, _ = first.Write(hello)
	<-waits
	if _, err := connect().Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the later connection took the slot")
	}
	close(turn)
	if _, err := first.Read(make([]byte, 1)); err != nil {
		t.Errorf("the first connection got no answer: %v", err)
	}
}
