package rules

import "strings"

// GuardedGrantsSince is the first version of the rules that never grants a key which has revoked itself, keeps holders
// from taking the names of other organisations, and voids the proposed grants of an organisation that loses its name.
const GuardedGrantsSince = 4

// These texts are part of version 4, and must never change.
const (
	KeyDisowned  Text = "this key has revoked itself, so it may have been stolen: grant %q to a new key"
	NameOfOthers Text = "the name %q could be mistaken for the organisation %s, so only the administrators can grant it"
)

// Resembling returns the organisation whose name looks like that of a client, or "" if there is none. It ignores case
// only in ASCII, because the result must not depend on the release of Go.
func (o Owners) Resembling(client string) string {
	shape := shapeOf(strings.Map(func(r rune) rune {
		switch {
		case 'A' <= r && r <= 'Z':
			return r - 'A' + 'a'
		case r == '_', r == '.', r == ' ':
			return '-'
		}
		return r
	}, client))
	for _, name := range o.Names() {
		if shapeOf(name) == shape {
			return name
		}
	}
	return ""
}
