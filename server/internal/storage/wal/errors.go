package wal

import (
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// CorruptError reports damage to the log. It unwraps to a file.DamageError.
type CorruptError struct {
	File   string
	Offset int64  // byte offset of the invalid frame
	Reason string // what was found there
}

func (e *CorruptError) Error() string { return e.Unwrap().Error() }

func (e *CorruptError) Unwrap() error {
	return file.Damaged(e.File, "at byte %d: %s", e.Offset, e.Reason)
}

// missing returns the error for a segment that should exist but does not.
func (o *Options) missing(number uint64, format string, args ...any) error {
	return &CorruptError{File: o.path(nameOf(number, suffixLog)), Offset: 0, Reason: fmt.Sprintf(format, args...)}
}

// errClosed is returned for an attempt to change a closed log.
var errClosed = errors.New("the log is closed")

// fail records err, which makes the log refuse all further changes. After a failed write, the contents of the
// disk are unknown until a restart reads them again.
func (l *Log) fail(err error) error {
	l.err = err
	return err
}

// usable returns nil if the log accepts changes, and otherwise an error that says why it does not.
func (l *Log) usable() error {
	switch {
	case l.err == nil || errors.Is(l.err, errClosed) || l.o.ReadOnly:
		return l.err
	default:
		return fmt.Errorf("the log accepts no more records after an earlier failure, so restart the replica: %w", l.err)
	}
}

// refusedError means that the log is valid, but the caller cannot use it.
type refusedError struct{ error }

func (e *refusedError) Unwrap() error { return e.error }

func refused(format string, args ...any) error { return &refusedError{fmt.Errorf(format, args...)} }
