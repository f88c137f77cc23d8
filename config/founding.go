package config

import (
	"bytes"
	"regexp"
	"time"

	"github.com/pbft-go/pbft/internal/base/phrase"
)

// foundingMark matches the comment that limits the founding of a cluster, and captures the date. It is a comment
// because the files of existing clusters have it in that form.
var foundingMark = regexp.MustCompile(`(?im)(?:^|\r)[ \t]*#[ \t]*` + phrase.FoundUntil + `\b:?([^\r\n]*)`)

// FoundingMark returns the line of a configuration file that sets [Config.FoundUntil] to the given day.
func FoundingMark(day time.Time) string {
	return "# " + phrase.FoundUntil + ": " + day.UTC().Format(time.DateOnly)
}

// readFoundUntil sets FoundUntil from the marks in the file. The last one counts, so that appending a line is enough to
// change the date.
func (p *parser) readFoundUntil() {
	c := p.config
	for _, at := range foundingMark.FindAllSubmatchIndex(p.text, -1) {
		date := bytes.Trim(p.text[at[2]:at[3]], " \t\r\"'")
		day, err := time.Parse(time.DateOnly, string(date))
		if err != nil { // Ignoring the mark would permit the founding for ever.
			line := 1 + bytes.Count(p.text[:at[0]], []byte("\n"))
			p.fail(line, `"may be founded until" must be followed by a date such as 2030-01-31, got %.*q`, maxShown, date)
			return
		}

		// The zero time stands for a file without a mark.
		c.FoundUntil = time.Unix(max(day.Unix(), 0), 0).UTC()
	}

	if c.hasRun() {
		c.FoundUntil = time.Time{}
	}
}

// hasRun reports whether the configuration itself shows that the cluster has been founded.
func (c *Config) hasRun() bool { return c.ClusterState == Existing || c.Epoch > 0 }

// markFounding returns the text of a configuration file with the mark for c.FoundUntil, if that applies.
func (c *Config) markFounding(text []byte) []byte {
	if c.FoundUntil.IsZero() || c.hasRun() {
		return text
	}
	return append([]byte(FoundingMark(c.FoundUntil)+"\n"), text...)
}
