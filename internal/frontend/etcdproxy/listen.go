package etcdproxy

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/time/rate"

	"github.com/pbft-go/pbft/config"
)

// An Address is a place where the proxy can listen.
type Address struct {
	Network string // Network is "tcp" or "unix".
	Addr    string // Addr is HOST:PORT, or the path of the socket.
}

// ParseAddress parses HOST:PORT or unix:PATH, or one of the URLs that etcd's clients accept as endpoints. secure says
// whether callers will have to present a certificate. If not, the address must not be reachable from other machines.
func ParseAddress(text string, secure bool) (Address, error) {
	scheme, rest, _ := strings.Cut(text, ":")
	switch scheme {
	case "https", "unixs":
		if !secure {
			return Address{}, fmt.Errorf("%q asks for TLS, which needs --tls-cert, --tls-key and --client-ca", text)
		}
	case "http":
		if secure {
			return Address{}, fmt.Errorf("%q asks for plaintext, but certificates are given: use https", text)
		}
	case "unix":
	default:
		return parseHostPort(text, secure)
	}
	rest = strings.TrimPrefix(rest, "//")
	if strings.HasPrefix(scheme, "http") {
		return parseHostPort(strings.TrimSuffix(rest, "/"), secure)
	}
	if rest == "" || rest[0] == '@' { // An abstract socket has no permissions to protect it.
		return Address{}, fmt.Errorf("a socket's address must be unix:PATH with the path of a file, got %q", text)
	}
	return Address{"unix", rest}, nil
}

func parseHostPort(text string, secure bool) (Address, error) {
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		return Address{}, fmt.Errorf("the address must be HOST:PORT or unix:PATH, such as 127.0.0.1:2379, got %q", text)
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return Address{}, fmt.Errorf("the port must be between 0 and 65535, got %q", port)
	}
	if !secure && !config.IsLoopback(strings.ToLower(host)) {
		return Address{}, fmt.Errorf("other machines could reach %s, and change all data with this proxy's key: "+
			"use 127.0.0.1:%s, or require client certificates with --tls-cert, --tls-key and --client-ca", text, port)
	}
	return Address{"tcp", text}, nil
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
	ln, err := listen(a.Network, a.Addr)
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
	return errors.Is(err, syscall.ECONNREFUSED)
}

// URL returns the endpoint by which clients reach a listener that was opened at this address.
func (a Address) URL(ln net.Listener, secure bool) string {
	scheme, where := "unix", a.Addr
	if tcp, ok := ln.Addr().(*net.TCPAddr); ok {
		host, _, _ := net.SplitHostPort(a.Addr) // The name is kept, because the certificate may not list the IP address.
		if name, err := os.Hostname(); err == nil && tcp.IP.IsUnspecified() {
			host = name
		}
		scheme, where = "http", net.JoinHostPort(host, strconv.Itoa(tcp.Port))
	}
	if secure {
		scheme += "s"
	}
	return scheme + "://" + where
}

// LoadTLS returns the configuration of a proxy that presents the certificate in certFile, and that accepts only
// callers whose certificate was issued by one of the authorities in caFile. It reads the files again for each
// connection. While they are invalid, as they are halfway through a renewal, the last valid ones remain in use.
func LoadTLS(certFile, keyFile, caFile string, log *slog.Logger) (*tls.Config, error) {
	valid, err := readTLS(certFile, keyFile, caFile)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	warning := rate.Sometimes{Interval: time.Minute}
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		mu.Lock()
		defer mu.Unlock()
		if renewed, err := readTLS(certFile, keyFile, caFile); err != nil {
			warning.Do(func() { log.Warn("the previous certificates remain in use", "err", err) })
		} else {
			valid = renewed
		}
		return valid, nil
	}}, nil
}

func readTLS(certFile, keyFile, caFile string) (*tls.Config, error) {
	own, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		return nil, fmt.Errorf("cannot load the certificate %s with the key %s: %w", certFile, keyFile, err)
	}
	text, err := os.ReadFile(caFile)
	if err != nil {
		return nil, err
	}
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s contains no certificate in PEM format", caFile)
	}
	return &tls.Config{
		Certificates: []tls.Certificate{own},
		ClientAuth:   tls.RequireAndVerifyClientCert,
		ClientCAs:    authorities,
		MinVersion:   tls.VersionTLS12,
		// JSON is served over HTTP/1.1 only, so that must be the preferred protocol for a client that offers both. gRPC
		// clients offer only h2.
		NextProtos: []string{"http/1.1", "h2"},
	}, nil
}
