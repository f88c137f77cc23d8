package demo

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/client/ui"
	"github.com/pbft-go/pbft/internal/cli/demofault"
)

// A slowed process is alternately suspended for slowPause and run for slowTurn, which mimics an overloaded host.
const (
	slowPause = 350 * time.Millisecond
	slowTurn  = 25 * time.Millisecond
)

// A process manages the child process of one replica, across any number of restarts. Its methods are safe for
// concurrent use.
type process struct {
	command []string
	dir     string // dir is the working directory.
	data    string // data is the replica's data directory.
	log     string // log is the file that receives the replica's output.
	secret  string // secret entitles the demo to make the replica lie.

	mu      sync.Mutex // mu is held during each action, and guards retired.
	retired bool
	current atomic.Pointer[run]
}

// A run is one execution of the child process, from its start to its exit.
type run struct {
	process *os.Process
	exited  chan struct{}
	slowed  atomic.Bool
	lying   atomic.Bool
	orders  io.Writer // orders is the standard input of the process.
}

// start starts the process, and returns a channel that is closed when it has exited.
func (p *process) start() (exited <-chan struct{}, err error) {
	log, err := os.OpenFile(p.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }() // The child has its own descriptor.

	cmd := exec.Command(p.command[0], p.command[1:]...)
	cmd.Dir = p.dir
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = childAttributes()
	cmd.Env = childEnvironment(os.Environ())

	orders, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, err
	}

	r := &run{process: cmd.Process, orders: orders, exited: make(chan struct{})}
	go func() {
		defer close(r.exited)
		_ = cmd.Wait() // The log says why it exited.
	}()
	go r.throttle()
	p.current.Store(r)
	return r.exited, nil
}

// childEnvironment removes the variables that configure a real replica on this host, such as its data directory.
func childEnvironment(env []string) []string {
	return slices.DeleteFunc(env, func(v string) bool {
		return strings.HasPrefix(v, "PBFT_") || strings.HasPrefix(v, "NOTIFY_SOCKET=")
	})
}

// throttle suspends the process most of the time while it is slowed, and returns when it has exited.
func (r *run) throttle() {
	for r.wait(slowTurn) {
		if r.slowed.Load() {
			suspend(r.process)
			r.wait(slowPause)
			resume(r.process)
		}
	}
}

// wait sleeps for d, and reports whether the process is still running.
func (r *run) wait(d time.Duration) bool {
	select {
	case <-r.exited:
		return false
	case <-time.After(d):
		return true
	}
}

func (p *process) kill() {
	if r := p.current.Load(); r != nil {
		_ = r.process.Kill() // This fails only if the process has exited.
		<-r.exited
	}
}

// retire kills the process, and prevents any further restart.
func (p *process) retire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.retired = true
	p.kill()
}

func (p *process) condition() string {
	r := p.current.Load()
	if r == nil {
		return ui.Stopped
	}
	select {
	case <-r.exited:
		return ui.Stopped
	default:
	}
	if r.slowed.Load() {
		return ui.Slowed
	}
	return ui.Running
}

// lies holds the order that each action gives.
var lies = map[ui.Action]string{
	ui.Lie:        demofault.Replies,
	ui.Equivocate: demofault.Split,
	ui.Hold:       demofault.Hold,
	ui.Behave:     demofault.None,
}

func (p *process) do(a ui.Action) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.retired {
		return errors.New("the demo is stopping")
	}
	switch a {
	case ui.Stop:
		p.kill()
	case ui.Slow, ui.Restore, ui.Lie, ui.Equivocate, ui.Hold, ui.Behave:
		if p.condition() == ui.Stopped {
			return errors.New("the replica is stopped; restart it first")
		}
		r := p.current.Load()
		if order, ok := lies[a]; ok {
			r.lying.Store(a != ui.Behave)
			return demofault.Order(r.orders, p.secret, order)
		}
		r.slowed.Store(a == ui.Slow)
	case ui.Restart, ui.Wipe:
		p.kill()
		if a == ui.Wipe {
			err = os.RemoveAll(p.data)
		}
		if err == nil {
			_, err = p.start()
		}
	default:
		err = fmt.Errorf("unknown action %q", a)
	}
	return err
}

// lastWords returns the last line of the log.
func (p *process) lastWords() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	text = bytes.TrimSpace(text)
	return string(text[bytes.LastIndexByte(text, '\n')+1:])
}
