//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

const (
	host         = "127.0.0.1"
	readyTimeout = 30 * time.Second
	pollEvery    = 100 * time.Millisecond
)

// cluster holds the processes of one system. Each writes its log to a file in dir.
type cluster struct {
	dir   string
	nodes []*process
}

// start starts the next node with dir as its working directory.
func (c *cluster) start(program string, args ...string) error {
	file, err := os.Create(c.log(len(c.nodes)))
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // The process has its own copy of the descriptor.
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.dir, file, file
	p, err := start(cmd)
	if err != nil {
		return err
	}
	c.nodes = append(c.nodes, p)
	return nil
}

func (c *cluster) log(i int) string { return filepath.Join(c.dir, fmt.Sprintf("%d.log", i)) }

// waitUntilReady polls check until it succeeds. If a node exits, the error includes the end of that node's log. After a
// timeout, it includes the end of every node's log.
func (c *cluster) waitUntilReady(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout, fmt.Errorf("not ready after %v", readyTimeout))
	defer cancel()
	for {
		for i, p := range c.nodes {
			if !p.running() {
				return fmt.Errorf("node %d ended before it was ready: %w\n%s", i, p.err, c.endOfLog(i))
			}
		}
		err := check(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-time.After(pollEvery):
		case <-ctx.Done():
			err = fmt.Errorf("%w: %w", context.Cause(ctx), err)
			for i := range c.nodes {
				err = errors.Join(err, errors.New(c.endOfLog(i)))
			}
			return err
		}
	}
}

func (c *cluster) endOfLog(i int) string {
	text, _ := os.ReadFile(c.log(i))
	return fmt.Sprintf("the log of node %d ends with:\n%s", i, lastLines(text))
}

func (c *cluster) pids() (all []int) {
	for _, p := range c.nodes {
		all = append(all, p.cmd.Process.Pid)
	}
	return all
}

func (c *cluster) close() {
	for _, p := range c.nodes {
		p.kill()
	}
}

// Ports are chosen below the range that Linux uses for outgoing connections. Otherwise such a connection could take a
// port before its node listens on it.
const lowestPort, highestPort = 20_000, 32_000

// freePorts returns n ports that are not in use.
func freePorts(n int) ([]int, error) {
	var ports []int
	for port := lowestPort + rand.IntN((highestPort-lowestPort)/2); port < highestPort; port++ {
		l, err := net.Listen("tcp", address(port))
		if err != nil {
			continue
		}
		_ = l.Close()
		if ports = append(ports, port); len(ports) == n {
			return ports, nil
		}
	}
	return nil, fmt.Errorf("fewer than %d free ports below %d on %s: end some of the programs that listen there",
		n, highestPort, host)
}

func address(port int) string { return fmt.Sprintf("%s:%d", host, port) }

func lines(all ...string) string { return strings.Join(all, "\n") + "\n" }
