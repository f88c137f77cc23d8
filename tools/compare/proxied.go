//go:build linux

package main

import (
	"context"
	"path/filepath"
)

// proxied is a cluster of replicas that run the etcd application, together with one proxy for etcd's API.
//
// The load generator reaches the proxy without TLS, as a program on the proxy's own machine would. The proxy uses TLS
// with the replicas and signs every request, so in both systems the connection that would cross a network is protected.
type proxied struct {
	pbft
	endpoint string
}

func (c *proxied) startAll(ctx context.Context) error {
	if err := c.pbft.startAll(ctx); err != nil {
		return err
	}
	ports, err := freePorts(1)
	if err != nil {
		return err
	}
	c.endpoint = address(ports[0])
	args := []string{"serve", "--etcd", c.endpoint, "-c", c.config()}
	if c.tls {
		args = append(args, "--key", filepath.Join(c.dir, clientFile))
	}
	if err := c.start(command(c.program("pbft"), args...)); err != nil {
		return err
	}
	return c.waitUntilReady(ctx, c.target().check)
}

func (c *proxied) target() *target { return &target{Endpoint: c.endpoint, Processes: c.pids()} }

func (c *proxied) fill(ctx context.Context) error { return c.target().fill(ctx) }

func (c *proxied) measure(ctx context.Context, l *load) (*figures, error) {
	return c.target().measure(ctx, l)
}
