package protocol

import (
	"slices"
	"strings"
)

// A Space is a key prefix with a list of writers and a quota (docs/spaces.md). The administrators define the spaces,
// and the application enforces them. Applications know this type as statemachine.Space.
type Space struct {
	Prefix  string
	Writers []string // Writers holds the names, as Op.Caller returns them, that may change the keys.
	Endings []string // Endings lets further names do so: "north" stands for all that end in "@north".
	Quota   int      // Quota limits the size of the entries, in bytes.
	Compact bool     // Compact lets the writers discard history that all spaces share.
}

// Lists reports whether caller is one of the writers, by its name or by its ending.
func (s *Space) Lists(caller string) bool {
	if slices.Contains(s.Writers, caller) {
		return true
	}

	at := strings.LastIndexByte(caller, '@')
	return at >= 0 && slices.Contains(s.Endings, caller[at+1:])
}

// NotWriter is the text of statemachine.ErrNotWriter. It is part of results, so it must never change.
const NotWriter = `permission denied: the key is in no space that this client may write; ` +
	`"pbft space list" shows the writers`
