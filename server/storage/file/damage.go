package file

import "fmt"

// DamageError reports damage that neither a crash nor this program can have caused. Votes may be missing, and there is
// no way to tell which, so the replica must not continue with this data. Damage is never skipped or repaired.
type DamageError struct {
	// Path is the damaged file, or a directory if the damage is not confined to one file.
	Path string
	// Found describes the damage.
	Found error
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("%s is damaged: %v. Votes may be missing, so nothing of this data may be used any more: "+
		"do not edit anything there, and replace the disk. A replica of a cluster sets the data aside when it starts, "+
		"and rejoins; a cluster of one replica has lost it", e.Path, e.Found)
}

func (e *DamageError) Unwrap() error { return e.Found }

// Damaged returns a DamageError for path, with a description formatted as by fmt.Errorf.
func Damaged(path, format string, args ...any) error {
	return &DamageError{path, fmt.Errorf(format, args...)}
}
