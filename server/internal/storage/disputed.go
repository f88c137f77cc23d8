package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// disputedName is the file in which a replica saves the effects of its batches if it stops while its state is in
// doubt. It has the format of the effects file. No replica ever applies these effects: they only show where the
// replicas diverged.
const disputedName = "disputed"

// KeepDisputed saves effects that may be wrong. If disputed effects have already been saved, it leaves them in place,
// because the current run may be using a corrected program.
func (s *Storage) KeepDisputed(list []Effects) error {
	name := filepath.Join(s.o.Dir, logName, disputedName)
	if _, err := os.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return s.writeEffects(name, list)
}

// DropDisputed removes what KeepDisputed has saved.
func (s *Storage) DropDisputed() error {
	return s.writeEffects(filepath.Join(s.o.Dir, logName, disputedName), nil)
}

// ReadDisputed is like ReadEffects, but returns the effects that KeepDisputed has saved.
func (s *Storage) ReadDisputed() ([]Effects, error) {
	return readEffects(filepath.Join(s.o.Dir, logName, disputedName))
}

// ReadAnswers returns the intact records of the directory's AnswerLog by batch number, without modifying it.
func (s *Storage) ReadAnswers() (map[uint64]Answers, error) {
	all := make(map[uint64]Answers)
	for _, name := range answersNames {
		_, _, err := readAnswers(filepath.Join(s.o.Dir, logName, name), func(a Answers) bool {
			all[a.N] = a
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}
