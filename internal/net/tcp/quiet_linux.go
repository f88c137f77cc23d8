//go:build !race

package tcp

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// maxTransfer limits the bytes in one system call, because the garbage collector has to wait for the call to return.
const maxTransfer = 256 << 10

// Quiet returns a connection that behaves like c. It returns c itself unless that is a plain TCP connection.
func Quiet(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	return &conn{
		TCPConn: tcp,
		read:    direction(c, "read", syscall.SYS_READ, raw.Read),
		write:   direction(c, "write", syscall.SYS_WRITE, raw.Write),
	}
}

type conn struct {
	*net.TCPConn
	read, write func([]byte) (int, error)
}

func (c *conn) Read(p []byte) (int, error)  { return c.read(p) }
func (c *conn) Write(p []byte) (int, error) { return c.write(p) }

// direction returns the Read or Write method of c. poll calls its argument whenever the socket is ready, until that
// returns true. The calls share their variables, so that they do not allocate.
func direction(c net.Conn, op string, trap uintptr, poll func(func(uintptr) bool) error) func([]byte) (int, error) {
	var (
		mu      sync.Mutex
		rest    []byte
		failure error
	)
	transfer := func(fd uintptr) (done bool) {
		for !done && failure == nil && len(rest) > 0 {
			n, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&rest[0])), uintptr(min(len(rest), maxTransfer)))
			switch {
			case errno == syscall.EAGAIN:
				return false
			case errno == syscall.EINTR:
			case errno != 0:
				failure = &net.OpError{Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, errno)}
			case n == 0:
				failure = io.EOF
			default:
				rest = rest[n:]
				done = trap == syscall.SYS_READ
			}
		}
		return true
	}
	return func(p []byte) (n int, err error) {
		mu.Lock()
		defer mu.Unlock()
		rest = p
		if err = poll(transfer); err == nil {
			err = failure
		}
		if e, ok := errors.AsType[*net.OpError](err); ok {
			e.Op = op // net/http recognises a caller that has gone by this name.
		}
		n = len(p) - len(rest)
		rest = nil
		failure = nil
		return n, err
	}
}
