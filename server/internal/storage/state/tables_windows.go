package state

import "errors"

// Link always fails, so that Pebble copies the files of a save instead. Pebble removes a file's first name while it may
// already be reading the second. On Windows, that read then fails with a sharing violation, which ends the database.
func (tableFS) Link(_, _ string) error { return errors.ErrUnsupported }
