//go:build linux && !quick

package liar_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// An operation is a call of a library. tools/internal/cluster/loader.go describes the fields of this and of an outcome.
// That package is internal to the tools, so it cannot be imported here.
type operation struct {
	ID, Connection                        int
	Action, Client, Op, Key, Stored, From string
	Number                                uint64
	Read, Group, Service                  bool
	Timeout                               time.Duration
}

// An outcome is a line of a loader's output.
type outcome struct {
	ID                    int
	Item                  *item
	Result, Stored, Error string
	Number, Batch         uint64
	Never                 bool
}

// A loader is a process that runs one instance of a library.
type loader struct {
	cmd     *exec.Cmd
	client  string
	groups  bool          // groups is set if the library is to group its writes.
	service bool          // service is set if it is to have the option service.
	stderr  bytes.Buffer  // stderr is valid once ended is closed.
	ended   chan struct{} // ended is closed when the process has ended.

	mu       sync.Mutex
	requests *json.Encoder
	calls    []func(outcome) // calls holds the function that takes each operation's lines, by ID.
}

func startLoader(path, file, keyFile, client string) *loader {
	l := &loader{cmd: exec.Command(path, file, keyFile), client: client, ended: make(chan struct{})}
	l.cmd.Stderr = &l.stderr
	l.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	l.requests = json.NewEncoder(must(l.cmd.StdinPipe()))

	out := must(l.cmd.StdoutPipe())
	if err := l.cmd.Start(); err != nil {
		panic(err)
	}
	go l.dispatch(out)
	return l
}

// dispatch passes each line of the process to its call. Anything but such a line ends the process.
func (l *loader) dispatch(out io.Reader) {
	defer close(l.ended)
	for lines := json.NewDecoder(out); ; {
		var line outcome
		if lines.Decode(&line) != nil {
			break
		}

		l.mu.Lock()
		take := l.calls[line.ID]
		l.mu.Unlock()
		take(line)
	}

	_ = l.cmd.Process.Kill() // It has normally ended already.
	_ = l.cmd.Wait()         // The calls that are still waiting report how.
}

func (l *loader) kill() {
	_ = l.cmd.Process.Kill() // It may have ended already.
	<-l.ended
}

// do carries out an operation, and passes its items to see, if it has any.
func (l *loader) do(ctx context.Context, op operation, see func(item) error) (outcome, error) {
	op.Client, op.Group = l.client, l.groups
	op.Service = op.Service || l.service
	if deadline, ok := ctx.Deadline(); ok && op.Timeout == 0 {
		op.Timeout = max(time.Until(deadline)*9/10, 1) // The library's own error says more than that of ctx.
	}

	lines := make(chan outcome)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	l.mu.Lock()
	op.ID = len(l.calls)
	l.calls = append(l.calls, func(line outcome) {
		select {
		case lines <- line:
		case <-ctx.Done():
		}
	})
	_ = l.requests.Encode(op) // This fails only if the process has ended.
	l.mu.Unlock()

	for {
		select {
		case line := <-lines:
			if line.Error != "" {
				return line, errors.New(line.Error)
			}
			if line.Item == nil {
				return line, nil
			}
			if err := see(*line.Item); err != nil {
				return line, err
			}
		case <-l.ended:
			return outcome{}, fmt.Errorf("the process has ended (%v): %s", l.cmd.ProcessState, l.stderr.String())
		case <-ctx.Done():
			return outcome{}, ctx.Err()
		}
	}
}

var peakLine = regexp.MustCompile(`VmHWM:\s*(\d+) kB`)

// usage returns the CPU time of the process so far, and the most memory that it has had, in bytes.
func (l *loader) usage() (cpu time.Duration, peak int, err error) {
	dir := fmt.Sprint("/proc/", l.cmd.Process.Pid)
	stat, err1 := os.ReadFile(dir + "/stat")
	status, err2 := os.ReadFile(dir + "/status")
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	kib := peakLine.FindSubmatch(status)
	if len(fields) < 13 || kib == nil {
		return 0, 0, errors.Join(errors.New("the process has no statistics"), err1, err2)
	}

	// These are fields 14 and 15 of proc_pid_stat(5), which count hundredths of a second.
	ticks := must(strconv.Atoi(fields[11])) + must(strconv.Atoi(fields[12]))
	return time.Duration(ticks) * 10 * time.Millisecond, must(strconv.Atoi(string(kib[1]))) << 10, nil
}
