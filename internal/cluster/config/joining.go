package config

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"

	"github.com/pbft-go/pbft/internal/base/phrase"
)

// joiningMark matches the comment that marks a replica as not yet voting, and captures the replica's key. A setting
// would be more straightforward than a comment, but earlier releases reject unknown settings, and they must be able
// to start a new replica from such a file.
var joiningMark = regexp.MustCompile(`(?m)^[ \t]*` + phrase.NoVoteYet + `(\S+)[ \t\r]*(\n|\z)`)

// readJoining sets Joining from the marks in the text of a file.
func (c *Config) readJoining(text []byte) {
	marked := make(map[string]bool)
	for _, m := range joiningMark.FindAllSubmatch(text, -1) {
		marked[string(m[1])] = true
	}
	for _, n := range c.Nodes {
		if marked[n.Key] {
			c.Joining = append(c.Joining, n.Key)
		}
	}
}

// MarkJoining returns the text of a configuration file with a comment for each replica in c.Joining. Any such
// comments that the text already had are removed.
func (c *Config) MarkJoining(text []byte) []byte {
	text = joiningMark.ReplaceAll(text, nil)
	if len(c.Joining) > 0 && !bytes.HasSuffix(text, []byte("\n")) {
		text = append(text, '\n')
	}
	for _, n := range c.Nodes {
		if slices.Contains(c.Joining, n.Key) {
			text = fmt.Appendf(text, phrase.NoVoteYet+"%s\n", n.Key)
		}
	}
	return text
}
