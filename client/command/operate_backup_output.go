package command

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/pbftbackup"
	"github.com/pbft-go/pbft/internal/cli"
)

// isStdout reports whether a file name stands for standard output.
func isStdout(name string) bool {
	return name == "-" || name == "/dev/stdout" || name == "/dev/fd/1" || name == "/proc/self/fd/1"
}

// writeBackup takes a backup and writes it to the named file or stream. It reports whether the destination is a stream,
// which could be standard output under another name.
func (p *program) writeBackup(
	ctx context.Context, c *cluster, name string, o pbftbackup.Options,
) (info *pbftbackup.Info, streamed bool, err error) {
	client, err := c.admin()
	if err != nil {
		return nil, false, err
	}
	if !isStdout(name) && !isStream(name) {
		info, err = pbftbackup.Save(ctx, client, c.file, name, o)
		return info, false, err
	}
	w := p.stdout
	if !isStdout(name) {
		// Opening a named pipe blocks until it has a reader.
		f, openErr := unlessStopped(ctx, func() (*os.File, error) { return os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0) })
		if openErr != nil {
			return nil, true, openErr
		}
		defer func() { err = errors.Join(err, f.Close()) }()
		w = f
	}
	if cli.IsTerminal(w) { // The backup holds whatever bytes clients have stored.
		return nil, true, cli.Misused(errors.New("a backup is binary data, and is not written to a terminal: " +
			"name a file, or use a pipe"))
	}
	info, err = pbftbackup.Write(ctx, client, c.file, pipeOutput{ctx: ctx, w: w}, o)
	return info, true, err
}

// isStream reports whether name is a pipe, a device or a file descriptor that is already open.
func isStream(name string) bool {
	info, err := os.Stat(name)
	return err == nil && (info.Mode()&(fs.ModeNamedPipe|fs.ModeCharDevice) != 0 || strings.HasPrefix(name, "/dev/fd/"))
}

// A pipeOutput is a writer whose writes may block indefinitely. A write is abandoned when ctx ends.
type pipeOutput struct {
	ctx context.Context
	w   io.Writer
}

func (p pipeOutput) Write(b []byte) (int, error) {
	b = bytes.Clone(b) // The write may outlive this call.
	return unlessStopped(p.ctx, func() (int, error) { return p.w.Write(b) })
}

// unlessStopped runs a call that cannot be interrupted, and returns its result. If ctx ends first, it abandons the
// call, which is acceptable because the program is then about to exit.
func unlessStopped[T any](ctx context.Context, call func() (T, error)) (none T, err error) {
	done := make(chan clusterview.Answer[T], 1)
	go func() {
		value, err := call()
		done <- clusterview.Answer[T]{Value: value, Err: err}
	}()
	select {
	case a := <-done:
		return a.Value, a.Err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}
