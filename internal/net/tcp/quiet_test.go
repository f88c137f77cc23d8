package tcp

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"
)

func pair(t *testing.T) (client, server net.Conn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if client, err = net.Dial("tcp", ln.Addr().String()); err == nil {
		server, err = ln.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close(); server.Close() })
	return Quiet(client), Quiet(server)
}

func TestAWriteLargerThanTheSocketsBuffersArrivesWhole(t *testing.T) {
	client, server := pair(t)
	sent := make([]byte, 16<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		defer client.Close()
		if n, err := client.Write(sent); n != len(sent) || err != nil {
			t.Errorf("wrote %d of %d bytes: %v", n, len(sent), err)
		}
	}()
	if got, err := io.ReadAll(server); !bytes.Equal(got, sent) || err != nil {
		t.Errorf("read %d bytes that differ from the %d that were sent: %v", len(got), len(sent), err)
	}
}

func TestErrorsAreThoseOfPackageNet(t *testing.T) {
	client, server := pair(t)
	want := func(op string, call func([]byte) (int, error), cause error) {
		t.Helper()
		_, err := call(make([]byte, 64<<20))
		if e, ok := errors.AsType[*net.OpError](err); !ok || e.Op != op || cause != nil && !errors.Is(err, cause) {
			t.Errorf("%s: got %v, want an OpError for %v", op, err, cause)
		}
	}
	_, _ = client.Write([]byte("unread"))
	_ = client.SetDeadline(time.Now().Add(10 * time.Millisecond))
	want("write", client.Write, os.ErrDeadlineExceeded)
	want("read", client.Read, os.ErrDeadlineExceeded)
	_ = client.SetDeadline(time.Time{})
	server.Close()
	want("write", client.Write, nil) // Systems differ in how they report a reset.
	want("read", server.Read, net.ErrClosed)
}
