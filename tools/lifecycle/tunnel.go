//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const tunnelPort = cluster.Port + 50

// replacePort changes the public port from old to port wherever it occurs, and returns the number of replicas changed.
func replacePort(f cluster.Config, old, port int) (n int) {
	for _, node := range f.Nodes() {
		if node["port"] == old {
			node["port"] = port
			node["peer_port"] = cluster.PeerPort
			n++
		}
	}
	return n
}

// openTunnels opens a tunnel to each replica in a configuration file, and rewrites the file to point at the tunnels.
// They forward nothing until slowStart has passed.
func openTunnels(ctx context.Context, path string) (closeAll func(), err error) {
	f, err := cluster.ReadConfig(path)
	if err != nil {
		return nil, err
	}
	replacePort(f, cluster.Port, tunnelPort)
	if err := f.Write(path); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	closeAll = func() {
		cancel()
		wg.Wait()
	}
	opening := time.Now().Add(slowStart)
	for _, node := range f.Nodes() {
		host, ok := node["host"].(string)
		if !ok {
			continue // The replica was removed.
		}
		l, err := net.Listen("tcp", fmt.Sprintf("%s:%d", host, tunnelPort))
		if err != nil {
			closeAll()
			return nil, err
		}
		context.AfterFunc(ctx, func() { l.Close() })
		wg.Go(func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				wg.Go(func() {
					_ = cluster.Sleep(ctx, time.Until(opening)) // If ctx ends, forward gives up at once.
					forward(ctx, c, fmt.Sprintf("%s:%d", host, cluster.Port))
				})
			}
		})
	}
	return closeAll, nil
}

// forward connects a client to an address until either side closes or ctx ends.
func forward(ctx context.Context, client net.Conn, address string) {
	defer client.Close()
	replica, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	defer replica.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // Both sides learn of an error when their connections close.
		cancel()
	}
	go pipe(client, replica)
	go pipe(replica, client)
	<-ctx.Done()
}
