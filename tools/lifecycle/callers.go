//go:build linux

package main

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// This file holds the processes through which the application reaches the cluster.

const (
	// proxyPort is on the address of the first host, which stays reserved after that host has left.
	proxyPort = cluster.Port + 80

	// An attempt that times out is repeated with a longer timeout, so that a slow machine gets an answer in the end.
	firstTimeout = 10 * time.Second
	retryPause   = time.Second
)

// A transport carries out operations as a [cluster.Loader] does. An error means that it was restarted, or lost its
// connection.
type transport interface {
	Follow(op cluster.Operation, handle func(cluster.Item)) (cluster.Operation, error)
}

// A library is a transport that outlives the restarts of its process.
type library struct {
	program string
	current atomic.Pointer[cluster.Loader]
}

func (l *library) Follow(op cluster.Operation, handle func(cluster.Item)) (cluster.Operation, error) {
	return l.current.Load().Follow(op, handle)
}

// A caller is one part of the application. It has a writer, a reader, a feed and a mirror, which share its transport.
// All callers have the same key, and so the same idempotency keys.
type caller struct {
	transport
	name   string
	feed   *feed
	mirror *mirror // mirror is nil if the state cannot be mirrored.
}

func (c *caller) id() string { return libraryClient + "/" + c.name }

// startProcesses starts the clients and the proxy with the given configuration file, in place of any previous ones.
// Their calls in flight are lost, as in a crash.
func (r *run) startProcesses(ctx context.Context, m *model, file int) error {
	for _, p := range r.processes {
		p.Kill()
	}
	r.processes = nil

	for _, l := range []*library{r.goClient, r.python, r.typescript} {
		if err := r.startLibrary(ctx, l, m, file); err != nil {
			return err
		}
	}

	if err := r.giveProxyFile(file); err != nil {
		return err
	}
	return r.startProxy(ctx, m)
}

func (r *run) startLibrary(ctx context.Context, l *library, m *model, file int) error {
	path, err := r.fixture(ctx, m, l.program)
	if err != nil {
		return err
	}
	loader, err := r.cluster.StartLoader(path, r.file(file), r.keyFiles[m.grants[libraryClient].key])
	if err != nil {
		return err
	}

	r.keep(ctx, filepath.Base(path), loader.Process)
	l.current.Store(loader)
	return nil
}

// keep watches a process of the application, and kills it when the run ends, which ends the calls that wait for it.
func (r *run) keep(ctx context.Context, name string, p *cluster.Process) {
	r.watch(name, p)
	r.processes = append(r.processes, p)
	context.AfterFunc(ctx, p.Kill)
}

func (r *run) proxy() string { return fmt.Sprintf("%s:%d", r.address(1), proxyPort) }

// signalProcesses sends a signal to all processes of the application.
func (r *run) signalProcesses(s syscall.Signal) {
	for _, p := range r.processes {
		_ = p.Signal(s) // watch reports an unexpected exit.
	}
}

// call repeats a read or a keyed write until it gets an answer, as the manual says. It also returns the number of
// attempts that got none.
func (r *run) call(ctx context.Context, c *caller, op cluster.Operation) (cluster.Operation, int, error) {
	op.Client = c.id()
	op.Timeout = firstTimeout
	what := fmt.Sprintf("%s: %s%q", c.name, op.Action, op.Op)

	for failures := 0; ; failures++ {
		outcome, err := c.Follow(op, nil)
		switch {
		case err != nil:
			outcome.Error = err.Error()
		case outcome.Gone:
			return outcome, failures, fmt.Errorf("%s was executed, but its result is no longer kept", what)
		case outcome.Known:
			return outcome, failures, nil
		case outcome.Failed:
			return outcome, failures, fmt.Errorf("%s has failed for good: %s", what, outcome.Error)
		}

		r.logf("%s is repeated: %s", what, outcome.Error)
		r.repeats.Add(1)
		op.Timeout = min(op.Timeout+firstTimeout, r.patience/2)
		if err := cluster.Sleep(ctx, retryPause); err != nil {
			return outcome, failures, fmt.Errorf("%s: %w: %s", what, err, outcome.Error)
		}
	}
}
