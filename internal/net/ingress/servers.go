package ingress

import (
	"net"
	"net/http"
)

// Servers describes the two servers of a proxy to whoever owns its ports.
type Servers struct {
	// ServeGRPC and HTTP may be given any number of listeners. HTTP has not been passed to Configure yet.
	ServeGRPC func(net.Listener) error
	HTTP      *http.Server
	// Beside must run for as long as the servers do. It returns when they are stopped.
	Beside func() error
	// HangUp closes the callers' connections to the gRPC server, and returns their number.
	HangUp func() int
	// MaxOpen limits the open connections of a port, and MaxPending those that have not sent anything yet.
	MaxOpen, MaxPending int
}

// ConnOf returns the connection of a request. Its server must have been passed to Configure.
func ConnOf(r *http.Request) net.Conn { return r.Context().Value(frontKey{}).(net.Conn) }

// Original returns the connection from package oneport that underlies one from a Port.
func Original(conn net.Conn) net.Conn {
	switch c := conn.(type) {
	case *back:
		return Original(c.front)
	case *front:
		return Original(c.Conn)
	case *replaying:
		return c.Conn
	}
	return conn
}
