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
	return fmt.Sprintf("%s is damaged: %v. Votes may be missing, so none of this data can be used: do not edit it, and "+
		"replace the disk. When the replica starts, it sets the data aside and rejoins its cluster; if it is the only "+
		"replica, the data is lost", e.Path, e.Found)
}

func (e *DamageError) Unwrap() error { return e.Found }

// Damaged returns a DamageError for path, with a description formatted as by fmt.Errorf.
func Damaged(path, format string, args ...any) error {
	return &DamageError{Path: path, Found: fmt.Errorf(format, args...)}
}
