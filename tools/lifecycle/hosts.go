//go:build linux

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"

	"github.com/pbft-go/pbft/tools/internal/process"
)

// Every host has its own loopback address, and all hosts use the same ports. The ports lie below the kernel's range for
// outgoing connections, so that such a connection cannot take a port while its replica is down.
const (
	publicPort = 12000
	peerPort   = publicPort + 100
	tunnelPort = publicPort + 50
	leasePort  = publicPort - 1

	maxHost = 254
)

// leaseSubnet reserves the addresses 127.A.B.* for one run, so that no other run on the machine uses them. The lease is
// a listening socket, so it never outlives the process.
func leaseSubnet() (subnet string, lease io.Closer, err error) {
	for range 100 {
		subnet = fmt.Sprintf("127.%d.%d", 64+rand.IntN(128), rand.IntN(256))
		lease, err = net.Listen("tcp", fmt.Sprintf("%s.1:%d", subnet, leasePort))
		if err == nil {
			return subnet, lease, nil
		}
	}
	return "", nil, fmt.Errorf("cannot reserve loopback addresses: %w", err)
}

// A daemon is a process that fails the run if it exits while mayEnd is not set.
type daemon struct {
	*process.Process
	mayEnd atomic.Bool
}

// startDaemon starts cmd, and appends its standard error to the log file with the given name.
func (r *run) startDaemon(name string, cmd *exec.Cmd) (*daemon, error) {
	path := filepath.Join(r.dir, name+".log")
	log, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }() // The process has its own copy of the descriptor.
	fmt.Fprintf(log, "=== step %d: %s\n", r.stepNumber, cmd)
	cmd.Stderr = log
	p, err := process.Start(cmd)
	if err != nil {
		return nil, err
	}
	d := &daemon{Process: p}
	r.daemons = append(r.daemons, d)
	if _, known := r.logs[path]; !known {
		r.logs[path] = 0
	}
	go func() {
		<-d.Done
		if !d.mayEnd.Load() {
			text, _ := os.ReadFile(path)
			r.abort(fmt.Errorf("%s ended unexpectedly (%v): %s", name, d.Cmd.ProcessState, process.Tail(string(text))))
		}
	}()
	return d, nil
}

// checkLogs checks what the daemons have logged since the last call.
func (r *run) checkLogs() error {
	for path, checked := range r.logs {
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if err := checkLog(filepath.Base(path), text[checked:]); err != nil {
			return err
		}
		r.logs[path] = bytes.LastIndexByte(text, '\n') + 1
	}
	return nil
}

func hostName(host int) string { return fmt.Sprint("host-", host) }
func keyName(i int) string     { return fmt.Sprintf("replica-%d.pem", i) }

func (r *run) endpoint(host int) string { return fmt.Sprintf("%s:%d", r.address(host), publicPort) }

// onHost returns a path in the directory of a host.
func (r *run) onHost(host int, path ...string) string {
	return filepath.Join(r.dir, hostName(host), filepath.Join(path...))
}

// disk returns the data directory of replica i.
func (r *run) disk(m *model, i int) string {
	return r.onHost(m.members[i].host, m.dataDir, strconv.Itoa(i))
}

// running returns the indexes of a model's replicas that were started and not stopped.
func (r *run) running(m *model) []int {
	return slices.DeleteFunc(m.indexes(), func(i int) bool { return r.replicas[m.members[i].host] == nil })
}

// start starts replicas with the files and the programs that the model gives them.
func (r *run) start(m *model, indexes ...int) error {
	for _, i := range indexes {
		host := m.members[i].host
		r.logf("start replica %d on host-%d with configuration %d", i, host, m.members[i].file)
		if err := copyFile(r.file(m.members[i].file), r.onHost(host, "pbft.yaml")); err != nil {
			return err
		}
		cmd := exec.Command(r.program(m, "pbftd"), "-i", strconv.Itoa(i))
		cmd.Dir = r.onHost(host)
		d, err := r.startDaemon(hostName(host), cmd)
		if err != nil {
			return err
		}
		r.replicas[host] = d
	}
	return nil
}

// stop stops the given replicas at the same time, with SIGKILL if kill is set. After SIGTERM, they must exit with code
// 0.
func (r *run) stop(ctx context.Context, m *model, kill bool, indexes ...int) error {
	signal := syscall.SIGTERM
	if kill {
		signal = syscall.SIGKILL
	}
	for _, i := range indexes {
		r.logf("stop replica %d on host-%d: %v", i, m.members[i].host, signal)
		r.expectEnd(m, i)
		if err := r.replicas[m.members[i].host].Signal(signal); err != nil {
			return fmt.Errorf("replica %d: %w", i, err)
		}
	}
	for _, i := range indexes {
		if err := r.awaitEnd(ctx, m, i, !kill); err != nil {
			return err
		}
	}
	return nil
}

// expectEnd allows replica i to exit without failing the run.
func (r *run) expectEnd(m *model, i int) {
	if d := r.replicas[m.members[i].host]; d != nil {
		d.mayEnd.Store(true)
	}
}

// awaitEnd waits until replica i has exited. If clean is true, its exit code must be 0.
func (r *run) awaitEnd(ctx context.Context, m *model, i int, clean bool) error {
	host := m.members[i].host
	d := r.replicas[host]
	if d == nil {
		return nil
	}
	delete(r.replicas, host)
	err := d.Wait(ctx, r.patience)
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && (clean || !exited) {
		return fmt.Errorf("replica %d on host-%d should stop: %w", i, host, err)
	}
	return nil
}

// signalAll sends a signal to all running replicas.
func (r *run) signalAll(s syscall.Signal) {
	for _, d := range r.replicas {
		_ = d.Signal(s) // startDaemon reports an unexpected exit.
	}
}
