package transport

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/pbft-go/pbft/internal/net/tcp"
)

func TestTheKernelQueuesLittleOfADialledLink(t *testing.T) {
	ln, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	c, err := new(net.Dialer).DialContext(t.Context(), "tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	creds := shortQueue{insecure.NewCredentials(), new(tcp.SilenceMeter)}
	if _, _, err := creds.Clone().ClientHandshake(t.Context(), "", c); err != nil {
		t.Fatal(err)
	}
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	got := 0
	_ = raw.Control(func(fd uintptr) { got, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT) })
	if got != maxUnsent {
		t.Errorf("TCP_NOTSENT_LOWAT is %d (error %v), want %d", got, err, maxUnsent)
	}
}
