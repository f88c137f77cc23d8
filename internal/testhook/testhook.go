// Package dialhook lets tests replace the function that opens gRPC connections.
//
// The fake clock of testing/synctest stands still while a goroutine waits for a socket, so a
// cluster that runs on that clock needs connections in memory. Package testport provides them.
// The programs never set a dialer, and use that of gRPC.
package dialhook

import (
	"context"
	"net"
	"sync/atomic"
)

// A Dialer opens a connection to an address of the form host:port.
type Dialer func(ctx context.Context, addr string) (net.Conn, error)

var dialer atomic.Pointer[Dialer]

// Set makes all clients and replicas that this process creates from now on connect with d.
func Set(d Dialer) { dialer.Store(&d) }

// Get returns the dialer that was set, or nil if there is none.
func Get() Dialer {
	if d := dialer.Load(); d != nil {
		return *d
	}
	return nil
}
