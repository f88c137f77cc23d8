package door

import (
	"fmt"
	"io/fs"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/platform"
)

// An Address is a place where the proxy can listen.
type Address struct {
	Network string // Network is "tcp" or "unix".
	Addr    string // Addr is HOST:PORT, or the path of the socket.
	Secure  bool   // Secure is set if callers must use TLS.
}

// ParseAddress parses an address for a proxy's API: HOST:PORT, unix:PATH, or one of the URLs that etcd's clients accept
// as endpoints. If the proxy has a certificate, every address but an http URL is secure.
func ParseAddress(text string, certified bool) (Address, error) {
	a, err := ParseProbeAddress(text, certified)
	if err != nil {
		return Address{}, err
	}
	a.Secure = certified && !strings.HasPrefix(text, "http:")
	return a, nil
}

// IsLoopback reports whether the address is a TCP port that only this machine can reach.
func (a Address) IsLoopback() bool {
	host, _, _ := net.SplitHostPort(a.Addr)
	return a.Network == "tcp" && config.IsLoopback(strings.ToLower(host))
}

// IsExposed reports whether other machines could reach the address without TLS.
func (a Address) IsExposed() bool { return a.Network == "tcp" && !a.Secure && !a.IsLoopback() }

// HasPermissions reports whether the address is a socket that Listen restricts to its owner and its group. On Windows,
// a file's mode does not say who may open it.
func (a Address) HasPermissions() bool { return a.Network == "unix" && !platform.Windows }

// ParseProbeAddress is like ParseAddress, but the address is secure only if its scheme says so.
func ParseProbeAddress(text string, certified bool) (Address, error) {
	scheme, rest, _ := strings.Cut(text, ":")
	rest = strings.TrimPrefix(rest, "//")
	secure := scheme == "https" || scheme == "unixs"
	if secure && !certified {
		return Address{}, fmt.Errorf("%q asks for TLS, which needs --cert-file and --key-file", text)
	}

	switch scheme {
	case "unix", "unixs":
		if rest == "" || rest[0] == '@' { // An abstract socket has no permissions to protect it.
			return Address{}, fmt.Errorf("a socket's address must be unix:PATH with the path of a file, got %q", text)
		}
		return Address{Network: "unix", Addr: rest, Secure: secure}, nil
	case "http", "https":
		text = strings.TrimSuffix(rest, "/")
	}

	_, port, err := net.SplitHostPort(text)
	if err != nil {
		return Address{}, fmt.Errorf("the address must be HOST:PORT or unix:PATH, such as 127.0.0.1:2379, got %q", text)
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return Address{}, fmt.Errorf("the port must be between 0 and 65535, got %q", port)
	}
	return Address{Network: "tcp", Addr: text, Secure: secure}, nil
}

// Listen listens at the address with the given function, which is usually net.Listen. It replaces a socket that a
// killed proxy has left behind. A new socket is accessible to its owner and its group.
func (a Address) Listen(listen func(network, addr string) (net.Listener, error)) (net.Listener, error) {
	if a.Network != "unix" {
		return listen(a.Network, a.Addr)
	}

	if isAbandonedSocket(a.Addr) {
		if err := os.Remove(a.Addr); err != nil {
			return nil, err
		}
	}

	// Whoever connected before the mode was set would stay connected.
	restore := makeNewFilesPrivate()
	ln, err := listen(a.Network, a.Addr)
	restore()
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(a.Addr, 0o660); err != nil {
		ln.Close()
		return nil, err
	}
	return ln, nil
}

func isAbandonedSocket(path string) bool {
	info, err := os.Lstat(path)
	if err != nil || info.Mode().Type() != fs.ModeSocket {
		return false
	}

	conn, err := net.Dial("unix", path)
	if err == nil {
		conn.Close()
	}
	return platform.IsErrno(err, syscall.ECONNREFUSED)
}

// URL returns the endpoint by which clients reach a listener that was opened at this address.
func (a Address) URL(ln net.Listener) string {
	where := a.Addr
	if tcp, ok := ln.Addr().(*net.TCPAddr); ok {
		host, _, _ := net.SplitHostPort(a.Addr) // The name is kept, because the certificate may not list the IP address.
		if name, err := os.Hostname(); err == nil && tcp.IP.IsUnspecified() {
			host = name
		}
		where = net.JoinHostPort(host, strconv.Itoa(tcp.Port))
	}
	return a.Scheme() + "://" + where
}

// Scheme returns the scheme of the address's URL.
func (a Address) Scheme() string {
	scheme := "http"
	if a.Network == "unix" {
		scheme = "unix"
	}
	if a.Secure {
		scheme += "s"
	}
	return scheme
}
