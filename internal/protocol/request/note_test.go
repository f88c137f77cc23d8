package request

import (
	"strings"
	"testing"
)

func TestANoteHasOneBoundedEncoding(t *testing.T) {
	op, note := (&Grant{Name: "alice"}).AppendOp(nil), Note{Reason: "why"}
	if x, err := ParseConfigOp(Rescue(note.Wrap(op))); err != nil || x.Note != note || x.Grant.Name != "alice" {
		t.Errorf("got %+v (%v), want the revocation with its note", x, err)
	}
	for _, bad := range [][]byte{
		note.Wrap(nil), note.Wrap(note.Wrap(op)), note.Wrap(Rescue(op)), note.Wrap(op)[:6],
		Note{Reason: "\xff"}.Wrap(op), Note{Reason: strings.Repeat("x", maxNote+1)}.Wrap(op),
		append([]byte{opNote, 8: 0}, op...),
	} {
		if _, err := ParseConfigOp(bad); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}
