package pbft

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pbft-go/pbft/internal/cmd/cli"
)

// writeBackup takes a backup and writes it to the named file or stream. It reports whether the destination is a stream,
// which could be standard output under another name.
func (p *program) writeBackup(ctx context.Context, j *backupJob, name string) (streamed bool, err error) {
	if name == "-" || name == "/dev/stdout" || name == "/dev/fd/1" || name == "/proc/self/fd/1" {
		return true, j.stream(ctx, p.stdout)
	}
	if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
		return false, j.save(ctx, name)
	}
	info, err := os.Stat(name)
	if err != nil {
		return false, err
	}
	if info.Mode()&(fs.ModeNamedPipe|fs.ModeCharDevice) == 0 && !strings.HasPrefix(name, "/dev/fd/") {
		return false, fmt.Errorf("%s is there already: name another file (%w)", name, fs.ErrExist)
	}
	// Opening a named pipe blocks until it has a reader.
	f, err := unlessStopped(ctx, func() (*os.File, error) { return os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0) })
	if err != nil {
		return true, err
	}
	return true, errors.Join(j.stream(ctx, f), f.Close())
}

// save writes the backup to a new file, which gets its name only once it is complete.
func (j *backupJob) save(ctx context.Context, name string) error {
	// CreateTemp makes the file readable only by its owner.
	f, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".*.part")
	if err != nil {
		return err
	}
	if err = j.fetch(ctx, fileOutput{f}); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	if dir, err := os.Open(filepath.Dir(name)); err == nil { // Not every directory can be opened or synced.
		_ = dir.Sync()
		_ = dir.Close()
	}
	return nil
}

// stream writes the backup to a pipe. It buffers the backup in an unlinked temporary file, because a replica will not
// wait long for a slow reader, and because another replica can take over only as long as nothing has been written to
// the pipe. If there is no room for that file, the backup goes directly to the pipe.
func (j *backupJob) stream(ctx context.Context, w io.Writer) error {
	if cli.IsTerminal(w) { // The backup holds whatever bytes clients have stored.
		return cli.Misused(errors.New("a backup is binary data, which is not written to a terminal: name a file, " +
			"or use a pipe"))
	}
	pipe := pipeOutput{ctx, w}
	f, err := os.CreateTemp("", "pbft-backup-*")
	if err != nil {
		return j.fetch(ctx, pipe)
	}
	defer func() { _ = f.Close() }()
	if os.Remove(f.Name()) != nil { // Windows removes a file only once it is closed.
		defer func() { _, _ = f.Close(), os.Remove(f.Name()) }()
	}
	if err := j.fetch(ctx, fileOutput{f}); errors.As(err, &outputError{}) {
		_ = f.Truncate(0) // Free the space, which other programs may need.
		return j.fetch(ctx, pipe)
	} else if err != nil {
		return err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err = io.Copy(pipe, f)
	return err
}

// An output is where a backup goes.
type output interface {
	io.Writer

	// restart discards what was written, so that another replica can take over.
	restart() error
}

// An outputError is a failure of the output, for which no replica is to blame.
type outputError struct{ error }

func (e outputError) Unwrap() error { return e.error }

type fileOutput struct{ *os.File }

func (f fileOutput) restart() error {
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	return f.Truncate(0)
}

// A pipeOutput is an output whose writes may block indefinitely. A write is abandoned when ctx ends.
type pipeOutput struct {
	ctx context.Context
	w   io.Writer
}

func (p pipeOutput) Write(b []byte) (int, error) {
	b = bytes.Clone(b) // The write may outlive this call.
	return unlessStopped(p.ctx, func() (int, error) { return p.w.Write(b) })
}

func (pipeOutput) restart() error {
	return errors.New("the output is incomplete: run the command again")
}

// unlessStopped runs a call that cannot be interrupted, and returns its result. If ctx ends first, it abandons the
// call, which is acceptable because the program is then about to exit.
func unlessStopped[T any](ctx context.Context, call func() (T, error)) (none T, err error) {
	done := make(chan answer[T], 1)
	go func() {
		value, err := call()
		done <- answer[T]{value: value, err: err}
	}()
	select {
	case a := <-done:
		return a.value, a.err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

// A meter observes the writes to an output, so that the output's failures can be distinguished from a replica's.
type meter struct {
	w       io.Writer
	bytes   int64
	longest time.Duration // longest is the duration of the slowest write.
	failed  error
}

func (m *meter) Write(b []byte) (int, error) {
	began := time.Now()
	n, err := m.w.Write(b)
	m.bytes, m.longest, m.failed = m.bytes+int64(n), max(m.longest, time.Since(began)), err
	return n, err
}
