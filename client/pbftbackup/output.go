package pbftbackup

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/pbft-go/pbft/internal/base/files"
)

// save writes the backup to a new file, which gets its name only once it is complete.
func (j *job) save(ctx context.Context, name string) error {
	return files.Replace(name, func(f *os.File) error {
		return j.rescueState(ctx, fileOutput{f}, j.fetch(ctx, fileOutput{f}))
	})
}

// stream writes the backup to a pipe. It buffers the backup in an unlinked temporary file for two reasons: a replica
// does not wait long for a slow reader, and another replica can take over only while nothing has been written to the
// pipe. If there is no room for that file, the backup goes directly to the pipe.
func (j *job) stream(ctx context.Context, w io.Writer) error {
	pipe := pipeOutput{w}
	f, err := os.CreateTemp("", "pbft-backup-*")
	if err != nil {
		return j.fetch(ctx, pipe)
	}
	defer func() { _ = f.Close() }()
	if os.Remove(f.Name()) != nil { // Windows removes a file only once it is closed.
		defer func() {
			_ = f.Close()
			_ = os.Remove(f.Name())
		}()
	}

	err = j.fetch(ctx, fileOutput{f})
	if errors.As(err, &outputError{}) {
		_ = f.Truncate(0) // Free the space, which other programs may need.
		return j.fetch(ctx, pipe)
	}
	if err := j.rescueState(ctx, fileOutput{f}, err); err != nil {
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

// A pipeOutput is an output that cannot take back what was written.
type pipeOutput struct{ io.Writer }

func (pipeOutput) restart() error {
	return errors.New("the output is incomplete: take the backup again")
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

	m.bytes += int64(n)
	m.longest = max(m.longest, time.Since(began))
	m.failed = err
	return n, err
}
