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

	"github.com/pbft-go/pbft/tools/internal/process"
)

const (
	host         = "127.0.0.1"
	readyTimeout = 30 * time.Second
	pollEvery    = 100 * time.Millisecond
)

// cluster holds the processes of one system. Each process writes its log to a file in dir.
type cluster struct {
	dir   string
	nodes []*process.Process
}

// start starts the next node with dir as its working directory.
func (c *cluster) start(cmd *exec.Cmd) error {
	file, err := os.Create(c.log(len(c.nodes)))
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // The process has its own copy of the descriptor.
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.dir, file, file
	p, err := process.Start(cmd)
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
			if !p.Running() {
				return fmt.Errorf("node %d exited before it was ready: %w\n%s", i, p.Err, c.endOfLog(i))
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
	return fmt.Sprintf("the log of node %d ends with:\n%s", i, process.Tail(string(text)))
}

func (c *cluster) pids() (all []int) {
	for _, p := range c.nodes {
		all = append(all, p.Cmd.Process.Pid)
	}
	return all
}

// close kills the processes. There is no need for a clean shutdown, because their data is thrown away.
func (c *cluster) close() {
	for _, p := range c.nodes {
		p.Kill()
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
		ports = append(ports, port)
		if len(ports) == n {
			return ports, nil
		}
	}
	return nil, fmt.Errorf("found fewer than %d free ports below %d on %s; stop some of the programs that use them",
		n, highestPort, host)
}

func address(port int) string { return fmt.Sprintf("%s:%d", host, port) }

func lines(all ...string) string { return strings.Join(all, "\n") + "\n" }
