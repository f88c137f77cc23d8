package config

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pbft-go/pbft/internal/base/files"
)

// yamlVersion matches a %YAML directive for any version 1.x. The library rejects versions newer than its own, but
// they all agree on what this file may contain, so decode turns the directive into a comment.
var yamlVersion = regexp.MustCompile(`\A((?:[ \t]*(?:#[^\n]*)?\r?\n)*)%(YAML[ \t]+1\.\d+)`)

// decode converts a file to UTF-8. Invalid bytes become U+FFFD, which is harmless in comments and refused in values.
func (p *parser) decode(data []byte) []byte {
	text := files.DecodeText(data)
	p.damaged = !utf8.Valid(text)
	return yamlVersion.ReplaceAll(bytes.ToValidUTF8(text, []byte(string(utf8.RuneError))), []byte("$1#$2"))
}

// oddity describes a character that looks like another one or is invisible, and returns "" for all others. Word
// processors, web pages and chat programs insert such characters into copied text.
func oddity(r rune) string {
	var name, remedy string
	switch {
	case r < utf8.RuneSelf:
		if r >= ' ' || r == '\t' || r == '\r' {
			return ""
		}
		name = "a control character"
		remedy = "delete it"
	case r == utf8.RuneError:
		return "bytes that are not valid UTF-8; save the file as UTF-8"
	case r == '\u00a0':
		name = "a no-break space"
		remedy = "replace it with a plain space"
	case unicode.Is(unicode.Zs, r):
		name = "a special space"
		remedy = "replace it with a plain space"
	case unicode.Is(unicode.Cf, r):
		name = "an invisible character"
		remedy = "delete it"
	case unicode.In(r, unicode.Pi, unicode.Pf) || r == '„' || r == '‚':
		name = "the typographic quote " + string(r)
		remedy = `replace it with " or '`
	case unicode.Is(unicode.Pd, r):
		name = "the dash " + string(r)
		remedy = "replace it with -"
	case r >= '！' && r <= '～': // full-width variants of ASCII
		name = "the full-width character " + string(r)
		remedy = "replace it with " + string(r-'！'+'!')
	default:
		return ""
	}
	return fmt.Sprintf("%s (U+%04X); %s", name, r, remedy)
}

// firstOddity returns the result of oddity for the first such character in text, or "" if there is none.
func firstOddity(text string) string {
	for _, r := range text {
		if odd := oddity(r); odd != "" {
			return odd
		}
	}
	return ""
}

// blame looks for a common mistake that explains a YAML syntax error, and returns its line, or 0 if it finds none. It
// checks the line where the parser failed and then the lines around it, because the parser may notice a mistake late.
func blame(text []byte, line int) (at int, problem string) {
	lines := strings.Split(string(text), "\n")
	if line < 1 || line > len(lines) {
		for i, l := range lines {
			if problem := blameLine(l); problem != "" {
				return i + 1, problem
			}
		}
		return 0, ""
	}
	order := []int{line, line + 1}
	for i := line - 1; i > 0; i-- {
		order = append(order, i)
	}
	for _, at := range order {
		if at <= len(lines) {
			if problem := blameLine(lines[at-1]); problem != "" {
				return at, problem
			}
		}
	}
	return 0, ""
}

// bracketed matches an IPv6 address in URL notation, which starts a list in YAML.
var bracketed = regexp.MustCompile(`\s\[[0-9A-Fa-f]*:[0-9A-Fa-f:.]*\]`)

func blameLine(line string) string {
	content := strings.TrimLeftFunc(line, unicode.IsSpace)
	if strings.HasPrefix(content, "```") {
		return "``` marks a code block in Markdown; delete the lines that begin with it"
	}
	if i := strings.IndexByte(line[:len(line)-len(content)], '\t'); i >= 0 && content != "" {
		return fmt.Sprintf("column %d contains a tab, but YAML must be indented with spaces", 1+i)
	}
	if bracketed.MatchString(line) {
		return "an IPv6 address must be written without brackets"
	}
	var quote rune
	column := 0
	before := ' '
	for _, r := range line {
		column++
		switch {
		case quote != 0:
			if r == quote {
				quote = 0
			}
		case r == '"' || r == '\'':
			quote = r
		case r == '#' && (before == ' ' || before == '\t'):
			return ""
		case oddity(r) != "":
			return fmt.Sprintf("column %d contains %s", column, oddity(r))
		}
		before = r
	}
	return ""
}
