//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// maxHost is the highest number of a host, which is also the last byte of its address.
const maxHost = 254

// watch fails the run if a process ends unexpectedly, and has checkLogs read the log with the given name.
func (r *run) watch(name string, p *cluster.Process) {
	r.logOf(name)
	go func() {
		<-p.Done
		if !p.MayEnd.Load() {
			r.abort(fmt.Errorf("%s: %w", name, p.Check()))
		}
	}()
}

func hostName(host int) string { return fmt.Sprint("host-", host) }
func keyName(i int) string     { return fmt.Sprintf("replica-%d.pem", i) }

func (r *run) endpoint(host int) string { return fmt.Sprintf("%s:%d", r.address(host), cluster.Port) }

// onHost returns a path in the directory of a host.
func (r *run) onHost(host int, path ...string) string {
	return filepath.Join(r.dir, hostName(host), filepath.Join(path...))
}

// file returns the path of the file that describes the cluster after step n.
func (r *run) file(n int) string { return filepath.Join(r.dir, "files", fmt.Sprintf("%d.yaml", n)) }

// hostFile returns the path of the configuration file on the host of replica i.
func (r *run) hostFile(m *model, i int) string { return r.onHost(m.members[i].host, "pbft.yaml") }

// copyFile copies a file, and creates the directory for the copy if necessary.
func copyFile(from, to string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	return os.WriteFile(to, text, 0o600)
}

// disk returns the data directory of replica i.
func (r *run) disk(m *model, i int) string {
	return r.onHost(m.members[i].host, "data", strconv.Itoa(i))
}

// running returns the indexes of a model's replicas that were started and not stopped.
func (r *run) running(m *model) []int {
	return slices.DeleteFunc(m.indexes(), func(i int) bool { return r.replicas[m.members[i].host] == nil })
}

// start starts replicas with the files and the programs that the model gives them.
func (r *run) start(m *model, indexes ...int) error {
	for _, i := range indexes {
		if err := copyFile(r.file(m.members[i].file), r.hostFile(m, i)); err != nil {
			return err
		}
	}
	return r.startAsIs(m, indexes...)
}

// restartAsIs stops replicas at the same time, and starts them with the files that their hosts have.
func (r *run) restartAsIs(ctx context.Context, m *model, kill bool, indexes ...int) error {
	if err := r.stop(ctx, m, kill, indexes...); err != nil {
		return err
	}
	return r.startAsIs(m, indexes...)
}

// startAsIs is like start, but leaves the files on the hosts as they are.
func (r *run) startAsIs(m *model, indexes ...int) error {
	if err := r.checkLogs(); err != nil { // What is expected of a log changes with its process.
		return err
	}
	for _, i := range indexes {
		host := m.members[i].host
		p, err := r.spawn(m, i)
		if err != nil {
			return err
		}
		r.watch(hostName(host), p)
		r.replicas[host] = p
		l := r.logOf(hostName(host))
		l.quiet = true
		l.mayLose = false
	}
	return nil
}

// spawn starts replica i with whatever is on its host.
func (r *run) spawn(m *model, i int) (*cluster.Process, error) {
	return r.spawnAs(m, i, hostName(m.members[i].host))
}

// spawnAs is like spawn, but gives the log another name.
func (r *run) spawnAs(m *model, i int, name string) (*cluster.Process, error) {
	host := m.members[i].host
	r.logf("start replica %d on host-%d with configuration %d", i, host, m.members[i].file)
	if keys, _ := filepath.Glob(r.onHost(host, "admin*")); keys != nil {
		return nil, fmt.Errorf("an administrator's key is on a replica's host: %v", keys)
	}
	cmd := exec.Command(r.program(m, "pbftd"), "-i", strconv.Itoa(i))
	cmd.Dir = r.onHost(host)
	return r.cluster.Spawn(host, name, cmd)
}

// copyDisk copies the data directory of a stopped replica, and replaces any earlier copy.
func (r *run) copyDisk(ctx context.Context, from, to string) error {
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	_, err := r.execute(ctx, r.dir, "cp", "-a", "--sparse=always", from, to)
	return err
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
	if p := r.replicas[m.members[i].host]; p != nil {
		p.MayEnd.Store(true)
	}
}

// awaitEnd waits until replica i has exited. If clean is true, its exit code must be 0.
func (r *run) awaitEnd(ctx context.Context, m *model, i int, clean bool) error {
	host := m.members[i].host
	p := r.replicas[host]
	if p == nil {
		return nil
	}
	delete(r.replicas, host)
	err := p.Wait(ctx, r.patience)
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && (clean || !exited) {
		return fmt.Errorf("replica %d on host-%d should stop: %w", i, host, err)
	}
	return nil
}

// signalAll sends a signal to all running replicas.
func (r *run) signalAll(s syscall.Signal) {
	for _, p := range r.replicas {
		_ = p.Signal(s) // watch reports an unexpected exit.
	}
}
