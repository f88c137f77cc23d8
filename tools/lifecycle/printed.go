//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// This file follows the advice that commands print, as an operator would: by pasting it into a shell.

// printed returns the command that follows the given words in a program's output. It is either in quotes, or takes up
// the rest of the line.
func printed(output, intro string) (string, error) {
	m := regexp.MustCompile(regexp.QuoteMeta(intro) + ` +(?:"([^"\n]+)"|([^"\s].*)\n)`).FindStringSubmatch(output)
	if m == nil {
		return "", fmt.Errorf("the output has no command after %q: %s", intro, cluster.Tail(output))
	}
	return m[1] + m[2], nil
}

// shell returns the command line that runs a printed command, with the given variables in its environment.
func shell(command string, env ...string) []string {
	return append(append([]string{"env"}, env...), "sh", "-c", "exec "+command)
}

// asAdmin is like shell, for an administrator with the given key and configuration file.
func (r *run) asAdmin(key int, file, command string) []string {
	return shell(command, "PBFT_KEY="+r.keyFiles[key], "PBFT_CONFIG="+file)
}

// launch starts a command that keeps running while other parties act.
func (r *run) launch(dir string, line []string) (*cluster.Process, error) {
	r.launched++
	name := fmt.Sprint("command-", r.launched)
	r.logf("%s.log: %s", name, strings.Join(line, " "))
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Dir = dir
	r.logOf(name)
	return r.cluster.Spawn(cluster.Clients, name, cmd)
}

// awaitPrinted is like printed, for a command that is still running.
func (r *run) awaitPrinted(ctx context.Context, p *cluster.Process, intro string) (command string, err error) {
	err = cluster.Poll(ctx, pollInterval, r.patience, func() (string, error) {
		ended := p.Check()
		if command, err = printed(p.Log(), intro); err != nil {
			return err.Error(), ended
		}
		return "", nil
	})
	return command, err
}

// rekey changes a replica's key. Its operator begins on the host, and every administrator runs, in a directory of their
// own, the command that the previous party was told to pass on.
func (r *run) rekey(ctx context.Context, s *step) error {
	m := s.before
	replica := s.before.members[s.target]

	// Unlike the replica, the command needs a file that still has a current address.
	hostFile := r.onHost(replica.host, "pbft.yaml")
	if err := copyFile(r.file(max(replica.file, s.file)), hostFile); err != nil {
		return err
	}
	p, err := r.launch(r.onHost(replica.host), []string{r.program(m, "pbft"), "member", "rekey"})
	if err != nil {
		return err
	}

	waiting := []*cluster.Process{p}
	for n, key := range append([]int{m.admin()}, m.partners...)[:max(1, m.approvals)] {
		from := waiting[0]
		intro := "to propose it with"
		if n > 0 {
			from = waiting[1]
			intro = "the others approve with"
		}

		desk := filepath.Dir(r.keyFiles[key])
		command, err := r.awaitPrinted(ctx, from, intro)
		if err != nil {
			return err
		}
		if err := copyFile(r.file(s.file), filepath.Join(desk, "pbft.yaml")); err != nil {
			return err
		}
		if p, err = r.launch(desk, shell(command)); err != nil {
			return err
		}
		waiting = append(waiting, p)
	}

	for _, p := range waiting {
		if err := p.Wait(ctx, 2*r.patience); err != nil {
			return err
		}
	}

	if _, err := os.Stat(r.targetKey(s) + ".next"); err == nil {
		return fmt.Errorf("%s still holds the old key", r.targetKey(s))
	}
	// The key file exists, so makeKey only reads it.
	if err := r.makeKey(ctx, s); err != nil {
		return err
	}
	if err := r.checkFile(hostFile, s.after, false); err != nil {
		return err
	}
	return r.publish(ctx, s)
}
