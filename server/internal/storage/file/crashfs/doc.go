// Package crashfs provides an in-memory file system, which simulates power failures. It distinguishes durable changes
// from volatile ones, and Crash returns the disk as the next start might find it. The simulation is deterministic: the
// caller decides which volatile changes survive.
//
// A WriteSync that returned nil is durable. Power.Cut decides what is left of a write that failed or was
// interrupted. Power.Kept decides which of the changes made to a directory since its last SyncDir survive.
package crashfs

import (
	"errors"
	"fmt"
)

// ErrCrash is the error that a Disk.OnOp hook returns to make the power fail during an operation. That
// operation and all later ones then fail with ErrCrash.
var ErrCrash = errors.New("the simulated disk has lost power")

// Kind is a kind of operation that changes the disk.
type Kind uint8

// The kinds of operation.
const (
	Create Kind = iota + 1
	Write
	Rename
	Remove
	SyncDir
)

// Op is an operation that changes the disk. MkdirAll is not an Op, because it is durable at once.
type Op struct {
	Kind Kind
	// Name is the clean path of the file or, for SyncDir, of the directory.
	Name string
	// To is the new path, for Rename.
	To string
	// Off is the byte offset, for Write.
	Off int64
	// Size is the number of bytes written, for Write, or the size of the new file, for Create.
	Size int64
}

// String describes the operation for errors and logs.
func (o Op) String() string {
	switch o.Kind {
	case Create:
		return fmt.Sprintf("create %s of %d bytes", o.Name, o.Size)
	case Write:
		return fmt.Sprintf("write %d bytes at %d of %s", o.Size, o.Off, o.Name)
	case Rename:
		return fmt.Sprintf("rename %s to %s", o.Name, o.To)
	case Remove:
		return "remove " + o.Name
	case SyncDir:
		return "sync the directory " + o.Name
	default:
		return fmt.Sprintf("operation %d on %s", o.Kind, o.Name)
	}
}
