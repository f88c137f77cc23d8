//go:build linux

package main

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// configure chooses addresses and writes pbft.yaml.
func (c *cluster) configure() error {
	ports, err := freePorts(2 * len(c.procs))
	if err != nil {
		return err
	}
	lines := []string{"nodes:"}
	for i := range c.procs {
		host, port, peerPort := "127.0.0.1", ports[2*i], ports[2*i+1]
		if c.f.network {
			host, port, peerPort = hostOf(i), networkPort, networkPort+100
		}
		c.addrs = append(c.addrs, net.JoinHostPort(host, strconv.Itoa(port)))
		lines = append(lines, fmt.Sprintf("    - {host: %s, port: %d, peer_port: %d}", host, port, peerPort))
	}
	lines = append(lines, merge([]string{
		fmt.Sprintf("loss%%: %v", c.f.loss),
		"history_bytes: 1 GiB", // This keeps everything that a case orders, so that dumps are complete.
		"history_keep: all",
		"data_dir: " + c.data(),
	}, c.f.settings, c.o.settings)...)
	return os.WriteFile(c.config(), []byte(strings.Join(lines, "\n")+"\n"), 0o644)
}

// merge concatenates lists of settings. If a key occurs more than once, the last setting wins.
func merge(lists ...[]string) (all []string) {
	for _, line := range slices.Concat(lists...) {
		key, _, _ := strings.Cut(line, ":")
		all = slices.DeleteFunc(all, func(s string) bool { return strings.HasPrefix(s, key+":") })
		all = append(all, line)
	}
	return all
}

func (c *cluster) config() string { return filepath.Join(c.dir, "pbft.yaml") }

func (c *cluster) log(i int) string { return filepath.Join(c.dir, fmt.Sprintf("server%d.log", i)) }

// data returns the parent of the replicas' data directories.
func (c *cluster) data() string { return filepath.Join(c.dir, "data") }

func (c *cluster) dataOf(i int) string { return filepath.Join(c.data(), strconv.Itoa(i)) }

// Ports are chosen below the kernel's range for outgoing connections. Otherwise such a connection could take a
// replica's port while the replica is down.
const (
	lowestPort   = 15_000
	localPorts   = "/proc/sys/net/ipv4/ip_local_port_range"
	highestPort  = 32_768 // This is where the kernel's range starts by default.
	portAttempts = 10_000
)

// freePorts returns n loopback ports that are not in use.
func freePorts(n int) ([]int, error) {
	end := highestPort
	if text, err := os.ReadFile(localPorts); err == nil {
		if _, err := fmt.Sscan(string(text), &end); err != nil {
			return nil, fmt.Errorf("%s: %w", localPorts, err)
		}
	}
	if end < lowestPort+100*n {
		return nil, fmt.Errorf("%s begins at %d, so a replica that is down may lose its port", localPorts, end)
	}
	var ports []int
	for range portAttempts {
		l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(lowestPort+rand.IntN(end-lowestPort))))
		if err != nil {
			continue // The port is in use.
		}
		defer l.Close() // Keeping every listener open until the end ensures that the ports are distinct.
		ports = append(ports, l.Addr().(*net.TCPAddr).Port)
		if len(ports) == n {
			return ports, nil
		}
	}
	return nil, fmt.Errorf("cannot find %d free ports between %d and %d", n, lowestPort, end)
}
