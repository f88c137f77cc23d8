//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// A command is a job that both pbft and etcdctl can do.
type command string

const (
	putCommand    command = "put"
	getCommand    command = "get"
	backupCommand command = "backup"
)

// commandShapes begins with the backup, so that in the first round both systems hold only the 100,000 entries.
var commandShapes = []shape{
	{Name: "command, backup", InFlight: 1, Connections: 1, Command: backupCommand},
	{Name: "command, put", InFlight: 1, Connections: 1, Command: putCommand},
	{Name: "command, get", InFlight: 1, Connections: 1, Command: getCommand},
}

// runCommand is a caller that starts a process for each request, as a script does.
func (l *targetLoad) runCommand(ctx context.Context, key, value string) error {
	switch l.Command {
	case putCommand:
		_, err := l.execute(ctx, []string{"--key", callerName(0) + ".pem", "put"}, []string{"put"}, key, value)
		return err
	case getCommand:
		ours := []string{"--key", callerName(0) + ".pem", "get"}
		out, err := l.execute(ctx, ours, []string{"get", "--print-value-only"}, key)
		if err != nil {
			return err
		}
		return l.checkValue(strings.TrimSuffix(out, "\n"))
	default:
	}

	dir, err := os.MkdirTemp("", "backup")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()

	// The flag makes another commit, whose default may differ, do the same work.
	_, err = l.execute(ctx, []string{"backup", "--history"}, []string{"snapshot", "save"}, filepath.Join(dir, "state"))
	return err
}

// execute runs pbft or etcdctl with the words that suit it and then the operands, and returns its output.
func (t *target) execute(ctx context.Context, ours, theirs []string, operands ...string) (string, error) {
	words := ours
	if t.Dir == "" {
		pem := t.Certificate
		words = append(theirs, "--endpoints", t.Endpoint, "--cacert", pem, "--cert", pem, "--key", pem+keySuffix)
	}

	// A value may begin with a hyphen.
	cmd := exec.CommandContext(ctx, t.Program, slices.Concat(words, []string{"--"}, operands)...)
	cmd.Dir = t.Dir
	var complaints strings.Builder
	cmd.Stderr = &complaints

	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %.200s", filepath.Base(t.Program), err, &complaints)
	}
	return string(out), nil
}
