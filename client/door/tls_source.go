package door

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"time"
)

const (
	// renewalTime is how long a file may be invalid without a warning, as it is halfway through a renewal.
	renewalTime = 2 * time.Second
	// faultInterval is the time between two warnings about one file.
	faultInterval = time.Minute
)

// A source is a value that is parsed from files. It is parsed again only when they change, and keeps its last valid
// value while they are invalid.
type source[T any] struct {
	what  string   // what names the value in errors.
	files []string // files holds an empty name if the source is not in use.
	parse func(texts [][]byte) (T, error)

	value T
	err   error // err says why the files do not hold value.

	stamps      []os.FileInfo // stamps and texts describe the files as they were last read.
	texts       [][]byte
	nextWarning time.Time
}

// refresh reports whether the value has changed. Unless it is thorough, it relies on the files' times and sizes, so
// that a handshake costs the same however long they are.
func (s *source[T]) refresh(thorough bool, log *slog.Logger) (changed bool) {
	if slices.Contains(s.files, "") {
		return false
	}

	stamps := make([]os.FileInfo, len(s.files))
	for i, file := range s.files {
		stamps[i], _ = os.Stat(file) // Reading the file reports the error.
	}
	if !thorough && slices.EqualFunc(stamps, s.stamps, sameStamp) {
		return false
	}

	texts, err := s.read(stamps)
	if err != nil {
		s.fail(err)
		s.stamps = nil
		return false
	}
	isFirst := s.texts == nil
	isKnown := s.stamps != nil && slices.EqualFunc(texts, s.texts, bytes.Equal)
	s.stamps = stamps
	s.texts = texts
	if isKnown {
		return false
	}

	value, err := s.parse(texts)
	if err != nil {
		s.fail(err)
		return false
	}
	s.value = value
	s.err = nil
	if !isFirst {
		log.Info("reloaded a TLS file", "file", s.files[0])
	}
	return true
}

func (s *source[T]) fail(why error) { s.err = fmt.Errorf("cannot load %s: %w", s.what, why) }

func sameStamp(a, b os.FileInfo) bool {
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

func (s *source[T]) read(stamps []os.FileInfo) (texts [][]byte, err error) {
	texts = make([][]byte, len(s.files))
	for i, file := range s.files {
		// A second read of a pipe would find nothing, or block.
		if isPipe := stamps[i] != nil && stamps[i].Mode().Type() == os.ModeNamedPipe; isPipe && s.texts != nil {
			texts[i] = s.texts[i]
		} else if texts[i], err = os.ReadFile(file); err != nil {
			return nil, err
		}
	}
	return texts, nil
}

// warn logs a fault that has outlasted a renewal.
func (s *source[T]) warn(log *slog.Logger) {
	switch now := time.Now(); {
	case s.err == nil:
		s.nextWarning = time.Time{}
	case s.nextWarning.IsZero():
		s.nextWarning = now.Add(renewalTime)
	case !now.Before(s.nextWarning):
		s.nextWarning = now.Add(faultInterval)
		log.Warn("cannot use a TLS file, so its previous contents remain in use", "err", s.err)
	}
}
