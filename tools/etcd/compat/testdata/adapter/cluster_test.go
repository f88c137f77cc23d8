// Package pbfttest runs a cluster with keys for the test suite of another project. It is copied into that project's
// module, so it uses only the standard library.
package pbfttest

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// TB is the part of testing.TB that all suites provide.
type TB interface {
	Name() string
	Cleanup(func())
	Fatalf(format string, args ...any)
}

// A Cluster has four replicas. It stops when the test ends.
type Cluster struct {
	Replicas []*os.Process
	t        TB
	dir      string
}

var ports atomic.Int32

// Address returns an unused address. Each process has a loopback address of its own, so tests can run side by side.
func Address() string {
	pid, n := os.Getpid(), ports.Add(1)
	// Every second hundred is left to the replicas' peer ports.
	return fmt.Sprintf("127.%d.%d.%d:%d", 192+pid>>16, byte(pid>>8), byte(pid), 25000+(n+n/100*100)%1000)
}

// Start starts a cluster. The settings are added to its configuration.
func Start(t TB, settings string) *Cluster {
	dir, err := os.MkdirTemp("", "cluster")
	c := &Cluster{t: t, dir: dir}
	c.check(err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	hosts := strings.Join([]string{Address(), Address(), Address(), Address()}, ",")
	c.check(c.command("PBFTD", "init", ".", "--app", "etcd", "--hosts", hosts).Run())
	file := filepath.Join(dir, "pbft.yaml")
	text, err := os.ReadFile(file)
	c.check(err)
	c.check(os.WriteFile(file, append(text, settings...), 0o600))
	for i := range 4 {
		c.Replicas = append(c.Replicas, c.background(c.command("PBFTD", "-i", fmt.Sprint(i))))
	}
	key, err := c.command("PBFT", "key", "proxy.pem").Output()
	c.check(err)
	for range 100 {
		time.Sleep(100 * time.Millisecond)
		err = c.command("PBFT", "grant", "proxy", strings.TrimSpace(string(key)), "--rights", "submit").Run()
		if err == nil {
			break
		}
	}
	c.check(err)
	return c
}

// Proxy starts a proxy, and waits until it serves. An interval of 0 selects the default for progress notifications.
func (c *Cluster) Proxy(addr string, interval time.Duration, flags ...string) *os.Process {
	if interval > 0 {
		flags = append(flags, "--watch-progress-notify-interval", interval.String())
	}
	if !slices.Contains(flags, "--client-ca") {
		flags = append(flags, "--allow-anonymous")
	}
	cmd := c.command("PBFT", append([]string{"--key", "proxy.pem", "serve", "--etcd", addr}, flags...)...)
	out, err := cmd.StdoutPipe()
	c.check(err)
	p := c.background(cmd)
	_, err = bufio.NewReader(out).ReadString('\n')
	c.check(err)
	return p
}

// command prepares the program whose path is in the given environment variable.
func (c *Cluster) command(variable string, args ...string) *exec.Cmd {
	cmd := exec.Command(os.Getenv(variable), args...)
	cmd.Dir, cmd.Stderr, cmd.SysProcAttr = c.dir, os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1")
	return cmd
}

func (c *Cluster) background(cmd *exec.Cmd) *os.Process {
	c.check(cmd.Start())
	c.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return cmd.Process
}

func (c *Cluster) check(err error) {
	if err != nil {
		c.t.Fatalf("cannot set up the cluster: %v", err)
	}
}
