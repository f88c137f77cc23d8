//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// Each replica can have its own network namespace. A veth pair connects each of them to a bridge in this process's
// namespace.

// launchArg makes this program start a replica in its own network namespace.
const launchArg = "launch"

const (
	bridgeAddress = "10.77.0.254/24"
	networkPort   = 30000
)

func makeBridge() error {
	return ip(
		"link set lo up", "link add bridge type bridge", "addr add "+bridgeAddress+" dev bridge", "link set bridge up",
	)
}

func hostOf(i int) string { return fmt.Sprintf("10.77.0.%d", i+1) }

// attach connects the namespace of replica i, whose process ID is pid, to the bridge.
func attach(i, pid int) error {
	return ip(
		fmt.Sprintf("link add replica%d type veth peer name eth0 netns %d", i, pid),
		fmt.Sprintf("link set replica%d master bridge up", i),
	)
}

// link returns an action that disconnects a replica if to is "down", and reconnects it if to is "up".
func link(to string) action {
	return func(_ context.Context, _ *cluster, i int) error {
		return ip(fmt.Sprintf("link set replica%d %s", i, to))
	}
}

// ip runs the ip command once for each of the given command lines.
func ip(commands ...string) error {
	for _, args := range commands {
		if err := command("ip", strings.Fields(args)...); err != nil {
			return err
		}
	}
	return nil
}

// launch waits until its namespace has been attached to the bridge, sets the address, and then execs the program, which
// therefore keeps this process's ID.
func launch(args []string) error {
	address, program := args[0], args[1]
	if _, err := os.Stdin.Read(make([]byte, 1)); err != nil {
		return fmt.Errorf("the network was never attached: %w", err)
	}
	if err := ip("link set lo up", "addr add "+address+"/24 dev eth0", "link set eth0 up"); err != nil {
		return err
	}
	return syscall.Exec(program, append([]string{filepath.Base(program)}, args[2:]...), os.Environ())
}
