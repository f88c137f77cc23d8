//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// slowStart is how long a slow command waits for its first answers. It exceeds the time
// after which a client retries.
const slowStart = 1300 * time.Millisecond

// A commandError reports that a command exited with a non-zero code.
type commandError struct {
	line, stderr string
	code         int
}

func (e *commandError) Error() string {
	return fmt.Sprintf("%s: exit code %d: %s", e.line, e.code, cluster.Tail(e.stderr))
}

// These are the exit codes with which pbft may report a timeout.
const (
	exitFailed  = 1
	exitUnknown = 4
)

var timeoutText = regexp.MustCompile(`(?i)deadline ?exceeded|timed out|within \d|became stable for \d`)

// timedOut reports whether a command gave up waiting. On a slow machine, that does not indicate a bug. Any other
// failure is a refusal or a wrong answer.
func timedOut(err error) bool {
	e, ok := errors.AsType[*commandError](err)
	return ok && (e.code == exitUnknown || (e.code == exitFailed && timeoutText.MatchString(e.stderr)))
}

// execute runs a command line in a directory, and returns its standard output.
func (r *run) execute(ctx context.Context, dir string, line ...string) (string, error) {
	stdout, _, err := r.capture(ctx, dir, line...)
	return stdout, err
}

// capture is like execute, but also returns the standard error.
func (r *run) capture(ctx context.Context, dir string, line ...string) (stdout, stderr string, err error) {
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Dir = dir
	text := strings.ReplaceAll(strings.Join(line, " "), r.dir+"/", "")
	p, err := cluster.StartProcess(cmd, "")
	if err != nil {
		return "", "", err
	}
	err = p.Wait(ctx, 2*r.patience) // The command's own timeouts expire first.
	r.logf("%s: %v\n%.300s%s", text, cmd.ProcessState, &p.Stdout, &p.Stderr)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return "", "", &commandError{line: text, stderr: p.Stderr.String(), code: exit.ExitCode()}
	}
	return p.Stdout.String(), p.Stderr.String(), cmp.Or(err, checkLog(text, p.Stderr.Bytes()))
}

// insist runs a command, and repeats it for as long as it times out. The command must be safe to repeat.
func (r *run) insist(ctx context.Context, line ...string) (string, error) {
	return r.insistIn(ctx, r.dir, line...)
}

// insistIn is like insist, but runs the command in the given directory.
func (r *run) insistIn(ctx context.Context, dir string, line ...string) (out string, err error) {
	err = cluster.Poll(ctx, pollInterval, r.patience, func() (string, error) {
		out, err = r.execute(ctx, dir, line...)
		if timedOut(err) {
			r.timeouts.Add(1)
			return err.Error(), nil
		}
		return "", err
	})
	return out, err
}

// pbft returns a pbft command line that uses the key of the model's administrator.
func (r *run) pbft(m *model, file string, args ...string) []string {
	return r.pbftAs(m, m.admin(), file, args...)
}

// pbftAs returns a pbft command line that uses the given key.
func (r *run) pbftAs(m *model, key int, file string, args ...string) []string {
	return append([]string{r.program(m, "pbft"), "-c", file, "--key", r.keyFiles[key]}, args...)
}

// pbftd runs a subcommand of pbftd on a host.
func (r *run) pbftd(ctx context.Context, m *model, host int, args ...string) (string, error) {
	if err := os.MkdirAll(r.onHost(host), 0o755); err != nil {
		return "", err
	}
	return r.execute(ctx, r.onHost(host), append([]string{r.program(m, "pbftd")}, args...)...)
}

// replicaKey creates the key of replica i in a file on its host, unless the file exists, and records the public key.
func (r *run) replicaKey(ctx context.Context, m *model, i int, file string) error {
	out, err := r.pbftd(ctx, m, m.members[i].host, "key", file)
	r.keys[m.members[i].key] = strings.TrimSpace(out)
	return err
}

// clientKey creates a client's key file and records the public key. If existing is not empty, it names a key file that
// is copied instead of generating a new key.
func (r *run) clientKey(ctx context.Context, m *model, key int, name, existing string) error {
	file := filepath.Join(r.dir, "keys", fmt.Sprint(key), name+".pem")
	err := os.MkdirAll(filepath.Dir(file), 0o700)
	if err == nil && existing != "" {
		err = copyFile(existing, file)
	}
	if err != nil {
		return err
	}
	out, err := r.execute(ctx, r.dir, r.program(m, "pbft"), "key", file)
	r.keys[key] = strings.TrimSpace(out)
	r.keyFiles[key] = file
	return err
}

// change runs the administrator's command that takes the cluster from one model to another. The step says how the
// command is run, for example whether it is delayed.
func (r *run) change(ctx context.Context, s *step, from, to *model, args ...string) error {
	file := filepath.Join(r.dir, "admin.yaml")
	if err := copyFile(r.file(s.file), file); err != nil {
		return err
	}
	if s.write {
		args = append(slices.Clone(args), "--write")
	}
	switch s.slow {
	case tunneled:
		closeTunnels, err := openTunnels(ctx, file)
		if err != nil {
			return err
		}
		defer closeTunnels()
	case paused:
		r.signalAll(syscall.SIGSTOP)
		resumed := make(chan struct{})
		time.AfterFunc(slowStart, func() {
			r.signalAll(syscall.SIGCONT)
			close(resumed)
		})
		defer func() { <-resumed }()
	}
	atOnce, err := r.decide(ctx, from, to, r.facts(to), file, args...)
	if atOnce && s.write {
		return r.checkFile(file, to, s.slow == tunneled, s.movedSinceFile()...)
	}
	return err
}

// decide runs the command that makes a change, after which the facts in want hold. It reports whether the command
// succeeded at the first attempt.
func (r *run) decide(ctx context.Context, from, to *model, want facts, file string, args ...string) (bool, error) {
	line, err := r.decidingLine(ctx, from, want, file, args...)
	if err != nil {
		return false, err
	}
	if _, err = r.execute(ctx, r.dir, line...); timedOut(err) {
		return false, r.settleOutcome(ctx, to, want, line, err)
	}
	return err == nil, err
}

// settleOutcome repeats a command that has timed out, until a replica reports the wanted facts. The first attempt may
// still be executed, in which case a later one is rightly refused. A refusal therefore ends the retries, and is an
// error only if the change never shows up.
func (r *run) settleOutcome(ctx context.Context, m *model, want facts, line []string, last error) error {
	return cluster.Poll(ctx, pollInterval, r.patience, func() (string, error) {
		for _, i := range r.running(m) {
			if o, err := r.observe(ctx, m, i); err == nil && differences(o.facts(), want) == "" {
				return "", nil
			}
		}
		if timedOut(last) {
			r.timeouts.Add(1)
			_, last = r.execute(ctx, r.dir, line...)
			if last == nil {
				return "", nil
			}
		}
		return last.Error(), nil
	})
}

// checkFile compares a file that pbft has written with a model. If tunnels is set, the command's original file pointed
// at tunnels, and the new file must still do so. For the replicas in moved, it may keep or drop the tunnel, because the
// original file does not say whether that address was entered before or after the move.
func (r *run) checkFile(path string, m *model, tunnels bool, moved ...int) error {
	f, err := cluster.ReadConfig(path)
	if err != nil {
		return err
	}
	for i, node := range f.Nodes() {
		if slices.Contains(moved, i) && node["port"] == tunnelPort {
			node["host"] = r.address(m.members[i].host)
		}
	}
	if tunnels && replacePort(f, tunnelPort, cluster.Port) == 0 {
		return fmt.Errorf("%s has lost the addresses of its tunnels", path)
	}
	if diff := fileDifferences(f, r.facts(m)); diff != "" {
		return fmt.Errorf("%s says that %s", path, diff)
	}
	return nil
}

// list saves the output of "pbft member list --file" after a step, and checks it.
func (r *run) list(ctx context.Context, s *step, with int, path string) error {
	out, err := r.insist(ctx, r.pbft(s.after, r.file(with), "member", "list", "--file")...)
	if err != nil {
		return err
	}
	if err := os.WriteFile(path, []byte(out), 0o644); err != nil {
		return err
	}
	return r.checkFile(path, s.after, false)
}

// publish writes the configuration file that describes the cluster after a step.
func (r *run) publish(ctx context.Context, s *step) error {
	return r.list(ctx, s, s.file, r.file(s.number))
}
