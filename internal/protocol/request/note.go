package request

import (
	"fmt"
	"unicode/utf8"

	"github.com/pbft-go/pbft/crypto"
)

const (
	opNote   = 10
	opReject = 11

	maxNote = 256
)

// A Note may precede an administrative operation from version 3 of the rules on. A proposal's id covers it.
type Note struct {
	Reason string

	// Organisation is the owner of the name that a grant concerns, or the organisation whose clients a change revokes.
	Organisation string
}

// Wrap returns an operation with the note, unless that is empty.
func (n Note) Wrap(op []byte) []byte {
	if n == (Note{}) {
		return op
	}
	return append(crypto.AppendString(crypto.AppendString([]byte{opNote}, n.Reason), n.Organisation), op...)
}

// Check returns an error if no operation may have the note.
func (n Note) Check() error {
	for _, text := range []string{n.Reason, n.Organisation} {
		if len(text) > maxNote || !utf8.ValidString(text) {
			return fmt.Errorf("a reason or a name must be valid UTF-8 of at most %d bytes, got %d bytes", maxNote, len(text))
		}
	}
	return nil
}

// cutNote is the inverse of Wrap. It leaves an empty or invalid note in place, which makes the operation invalid.
func cutNote(op []byte) (Note, []byte) {
	if len(op) > 0 && op[0] == opNote {
		r := crypto.NewReader(op[1:])
		if n := (Note{
			Reason:       string(r.Bytes()),
			Organisation: string(r.Bytes()),
		}); r.Err() == nil && n != (Note{}) && n.Check() == nil {
			return n, op[len(op)-r.Len():]
		}
	}
	return Note{}, op
}

// NotesOrRejects reports whether the operation has a note or is a rejection.
func (x *ConfigOp) NotesOrRejects() bool { return x.Note != Note{} || (x.Vote != nil && x.Vote.Reject) }

// NotesOrRejects reports whether any operation of a group has a note or is a rejection.
func NotesOrRejects(g *GroupView) bool { return g.hasConfigOp((*ConfigOp).NotesOrRejects) }
