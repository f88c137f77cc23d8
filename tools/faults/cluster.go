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
	replicas    = 4 // with one faulty replica at most
	stopTimeout = 10 * time.Second
)

// cluster is a set of replica processes with their logs and configuration, for one run of a case.
type cluster struct {
	o      *options
	f      *fault
	result *result // of all runs of the case

	dir      string
	addrs    []string // public, by index
	procs    []*process.Process
	excluded []bool // ended on purpose, or faulty
	forgot   []bool // lost its data, and so its old history
	logged   []int  // size of its log at its last start
	bench    *bench // the load, unless the case has its own
}

// liarProgram is the server, built with the tag liar.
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

// start starts replica i, with the data that it has.
func (c *cluster) start(i int) error {
	file, err := os.OpenFile(c.log(i), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644) // appends to an existing log
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // the process has a descriptor of its own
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

// lastLogLine returns the end of a replica's log.
func (c *cluster) lastLogLine(i int) string {
	text, _ := os.ReadFile(c.log(i))
	text = bytes.TrimSpace(text)
	return string(text[bytes.LastIndexByte(text, '\n')+1:])
}

// included returns the replicas that run until the end of a case.
func (c *cluster) included() (all []int) {
	for i := range c.procs {
		if !c.excluded[i] {
			all = append(all, i)
		}
	}
	return all
}

// kill ends replicas by SIGKILL, all at once, and waits for them.
func (c *cluster) kill(all ...int) {
	for _, i := range all {
		c.excluded[i] = true
		_ = c.procs[i].Signal(syscall.SIGKILL) // it may have ended by itself, which the case detects later
	}
	for _, i := range all {
		<-c.procs[i].Done
	}
}

// waitForFailure waits until replica i has ended with an error, and returns its log since its last start.
func (c *cluster) waitForFailure(ctx context.Context, i int, limit time.Duration) (log string, err error) {
	c.excluded[i] = true
	_ = c.procs[i].Wait(ctx, limit)
	if state := c.procs[i].Cmd.ProcessState; state.ExitCode() <= 0 {
		return "", fmt.Errorf("replica %d should end with an error within %v, but: %v; its log: %s", i, limit, state, c.lastLogLine(i))
	}
	return c.newLog(i), nil
}

// newLog returns what replica i has logged since its last start.
func (c *cluster) newLog(i int) string {
	text, _ := os.ReadFile(c.log(i))
	return string(text[min(len(text), c.logged[i]):])
}

// close ends all processes and removes the replicas' data.
func (c *cluster) close() {
	for _, p := range c.procs {
		if p != nil {
			p.Kill()
		}
	}
	if !c.o.keep {
		_ = os.RemoveAll(c.data()) // mounted file systems end with the namespace
	}
}
