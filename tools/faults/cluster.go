//go:build linux

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/process"
)

const (
	replicas    = 4 // Four replicas tolerate one faulty replica.
	stopTimeout = 10 * time.Second
)

// cluster is a set of replica processes with their logs and configuration, for one run of a case.
type cluster struct {
	o      *options
	f      *fault
	result *result // result is shared by all runs of the case.

	dir      string
	addrs    []string // addrs holds the replicas' public addresses. Like the slices below, it is indexed by replica.
	procs    []*process.Process
	excluded []bool // excluded marks the replicas that are faulty or were stopped on purpose.
	forgot   []bool // forgot marks the replicas that lost their data, and with it their early history.
	logged   []int  // logged holds the size of each replica's log file at its last start, in bytes.
	bench    *bench // bench is the standard load, or nil if the case has its own.
}

// liarProgram is the name of the server binary that is built with the liar tag.
const liarProgram = "liar-server"

func newCluster(dir string, o *options, f *fault, r *result) *cluster {
	n := max(replicas, 3*len(f.liars)+1)
	return &cluster{
		o: o, f: f, result: r, dir: dir,
		procs: make([]*process.Process, n), excluded: make([]bool, n), forgot: make([]bool, n), logged: make([]int, n),
	}
}

// startAll starts all replicas and waits until they are connected.
func (c *cluster) startAll(ctx context.Context) error {
	if err := c.clear(); err != nil {
		return err
	}
	if c.f.network {
		if err := makeBridge(); err != nil {
			return err
		}
	}
	if err := c.configure(); err != nil {
		return err
	}
	if c.f.mounts {
		if err := c.mountOne(); err != nil {
			return err
		}
	}
	for i := range c.procs {
		if err := c.start(i); err != nil {
			return err
		}
	}
	return c.waitUntilReady(ctx)
}

// clear creates the directory and removes what an earlier run left there.
func (c *cluster) clear() error {
	if err := os.MkdirAll(c.dir, 0o755); err != nil {
		return err
	}
	for i := range c.procs {
		if err := os.RemoveAll(c.log(i)); err != nil {
			return err
		}
	}
	return os.RemoveAll(c.data())
}

// start starts replica i with whatever data it has.
func (c *cluster) start(i int) error {
	file, err := os.OpenFile(c.log(i), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // The process has its own copy of the descriptor.
	if info, err := file.Stat(); err == nil {
		c.logged[i] = int(info.Size())
	}
	c.excluded[i] = slices.Contains(c.f.liars, i)
	program := "server"
	if c.excluded[i] {
		program = liarProgram
	}
	args := []string{filepath.Join(c.o.bin, program), "-i", strconv.Itoa(i), "-c", c.config()}
	if c.f.network {
		args = append([]string{"/proc/self/exe", launchArg, hostOf(i)}, append(args, "--insecure")...)
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = file, file
	if c.excluded[i] {
		cmd.Env = []string{"PBFT_LIE=" + c.f.lie, "PBFT_VICTIM=" + strconv.Itoa(firstClient)}
	}
	if !c.f.network {
		c.procs[i], err = process.Start(cmd)
		return err
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	attached, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if c.procs[i], err = process.Start(cmd); err != nil {
		return err
	}
	if err := attach(i, cmd.Process.Pid); err != nil {
		return err
	}
	_, err = attached.Write([]byte{'\n'})
	return err
}

// lastLogLine returns the last line of a replica's log.
func (c *cluster) lastLogLine(i int) string {
	text, _ := os.ReadFile(c.log(i))
	text = bytes.TrimSpace(text)
	return string(text[bytes.LastIndexByte(text, '\n')+1:])
}

// included returns the replicas that are correct and are expected to be running.
func (c *cluster) included() (all []int) {
	for i := range c.procs {
		if !c.excluded[i] {
			all = append(all, i)
		}
	}
	return all
}

// kill sends SIGKILL to all the given replicas at once, and waits for them to exit.
func (c *cluster) kill(all ...int) {
	for _, i := range all {
		c.excluded[i] = true
		_ = c.procs[i].Signal(syscall.SIGKILL) // If it has already exited, the case notices that later.
	}
	for _, i := range all {
		<-c.procs[i].Done
	}
}

// waitForFailure waits for replica i to exit with an error, and returns what it has logged since its last start.
func (c *cluster) waitForFailure(ctx context.Context, i int, limit time.Duration) (log string, err error) {
	c.excluded[i] = true
	_ = c.procs[i].Wait(ctx, limit)
	if state := c.procs[i].Cmd.ProcessState; state.ExitCode() <= 0 {
		return "", fmt.Errorf("replica %d should exit with an error within %v, got %v; its log: %s",
			i, limit, state, c.lastLogLine(i))
	}
	return c.newLog(i), nil
}

// newLog returns what replica i has logged since its last start.
func (c *cluster) newLog(i int) string {
	text, _ := os.ReadFile(c.log(i))
	return string(text[min(len(text), c.logged[i]):])
}

// close kills all processes and, unless --keep was given, removes the replicas' data.
func (c *cluster) close() {
	for _, p := range c.procs {
		if p != nil {
			p.Kill()
		}
	}
	if !c.o.keep {
		_ = os.RemoveAll(c.data()) // Mounted file systems disappear with the namespace.
	}
}
