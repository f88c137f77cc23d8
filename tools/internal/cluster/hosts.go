//go:build linux

package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
)

// Every host has its own address, and all hosts use the same ports. The ports lie below the kernel's range for outgoing
// connections, so that such a connection cannot take a port while its replica is down.
const (
	Port      = 12000      // Port is the public port of a replica.
	PeerPort  = Port + 100 // PeerPort is the port on which a replica listens for the others.
	leasePort = Port - 1
)

// Clients stands for the host on which the clients run. An Emulator numbers it after the hosts of the replicas.
const Clients = -1

// connectHosts gives the hosts their addresses. On the loopback device, it reserves 127.A.B.* so that no other cluster
// on the machine uses them. The reservation is a listening socket, so it never outlives the process.
func (c *Cluster) connectHosts(ctx context.Context) (err error) {
	if c.Emulated {
		c.Subnet = fmt.Sprintf("%d.%d.%d", subnet[0], subnet[1], subnet[2])
		var addresses []string
		for host := range c.Replicas + 1 {
			addresses = append(addresses, c.Address(host))
		}
		c.Emulator, err = newEmulator(ctx, addresses)
		return err
	}
	for range 100 {
		c.Subnet = fmt.Sprintf("127.%d.%d", 64+rand.IntN(128), rand.IntN(256))
		if c.lease, err = net.Listen("tcp", fmt.Sprintf("%s.1:%d", c.Subnet, leasePort)); err == nil {
			return nil
		}
	}
	return fmt.Errorf("cannot reserve loopback addresses: %w", err)
}

// Address returns the IP address of a host. On the loopback device, there are hosts 0 to 253.
func (c *Cluster) Address(host int) string { return fmt.Sprintf("%s.%d", c.Subnet, host+1) }

// Endpoint returns the address of the public port of a host.
func (c *Cluster) Endpoint(host int) string { return fmt.Sprintf("%s:%d", c.Address(host), Port) }

// on calls f on a host.
func (c *Cluster) on(host int, f func() error) error {
	if !c.Emulated {
		return f()
	}
	if host == Clients {
		host = c.Replicas
	}
	return c.hosts[host].do(f)
}
