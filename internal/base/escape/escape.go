// Package escape makes arbitrary text safe to show on a terminal, or to paste into a shell, and keeps secrets out of
// it. It also shortens texts and joins words for messages.
package escape

import (
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/pbft-go/pbft/internal/base/platform"
)

// Printable returns untrusted text as one line that is safe to show on a terminal. Control
// characters, line breaks, bidirectional overrides, other invisible characters and invalid UTF-8
// are replaced by their Go escapes, such as \n, \x1b and \u202e. Everything else is unchanged,
// backslashes included, so applying Printable twice does no harm.
func Printable(s string) string {
	var b strings.Builder
	copied := 0
	for i := 0; i < len(s); {
		r, size := utf8.DecodeRuneInString(s[i:])
		invalid := r == utf8.RuneError && size == 1
		if invalid || !Harmless(r) {
			quoted := strconv.Quote(s[i : i+size])
			b.WriteString(s[copied:i])
			b.WriteString(quoted[1 : len(quoted)-1])
			copied = i + size
		}
		i += size
	}
	if copied == 0 {
		return s
	}
	return b.String() + s[copied:]
}

// Harmless reports whether r can neither move the cursor nor hide or reorder other text.
func Harmless(r rune) bool {
	const nonJoiner, joiner = '\u200c', '\u200d' // Persian, Indic scripts and emoji are spelt with these.
	return strconv.IsGraphic(r) || r == nonJoiner || r == joiner
}

// ShellWord quotes s, if necessary, so that a shell reads it as a single word.
func ShellWord(s string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./:,@"
	if s != "" && strings.Trim(s, plain) == "" && s[0] != '@' { // PowerShell expands a word that begins with @.
		return s
	}
	if platform.Windows && fitsDoubleQuotes(s) { // cmd.exe knows no other quotes.
		return `"` + s + `"`
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// fitsDoubleQuotes reports whether cmd.exe, PowerShell and bash all take s literally between double quotes.
func fitsDoubleQuotes(s string) bool {
	const special = "\"“”„$`%!\r\n" // PowerShell also ends a string at a typographic quote.
	return !strings.ContainsAny(s, special) && !strings.Contains(s, `\\`) && !strings.HasSuffix(s, `\`)
}

// Clip truncates s if it is longer than most bytes, and marks the cut with an ellipsis. It never splits a character.
func Clip(s string, most int) string {
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + "…"
}

// Enumerate returns a phrase such as "a, b and c".
func Enumerate(words []string) string {
	if last := len(words) - 1; last > 0 {
		return strings.Join(words[:last], ", ") + " and " + words[last]
	}
	return strings.Join(words, "")
}
