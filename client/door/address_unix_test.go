//go:build unix

package door

import (
	"net"
	"os"
	"syscall"
	"testing"
)

func TestASocketIsNeverOpenToOtherUsers(t *testing.T) {
	t.Chdir(t.TempDir()) // The path of a socket must be short.
	defer syscall.Umask(syscall.Umask(0))
	mode := func() os.FileMode { return must(os.Stat("socket"))(t).Mode().Perm() }

	var atFirst os.FileMode
	ln := must(Address{Network: "unix", Addr: "socket"}.Listen(func(network, addr string) (net.Listener, error) {
		defer func() { atFirst = mode() }()
		return net.Listen(network, addr)
	}))(t)
	defer ln.Close()

	if mask := syscall.Umask(0); atFirst&0o007 != 0 || mode() != 0o660 || mask != 0 {
		t.Errorf("the socket had the mode %o, and now has %o; the umask has become %o", atFirst, mode(), mask)
	}
}
