package v0

import (
	"encoding/hex"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/internal/protocol/rules/unicode15"
)

// This is the only file that needs a YAML library, and it needs it only for settings that will be refused anyway.
//
// yaml.v3 reads back what it wrote, with one exception: a multi-line value that begins with white space. It writes
// such a value with the wrong indentation, and then either reads back only part of it, or parses the rest as YAML and
// fails with its own message. Whatever it reads, the value is not in canonical form. But the wording of the refusal
// depends on every detail of the library's scanner, so these settings are still passed through the library. The
// library is archived, and a test pins its final version.

// misread reports whether yaml.v3 might read s back differently from how it wrote it.
func (s *scalar) misread() bool {
	first, _ := utf8.DecodeRuneInString(s.value)
	return unicode15.IsSpace(first) && strings.Contains(s.value, "\n")
}

// rereadMultiline replaces the values with what yaml.v3 reads back, if any of them might differ.
func (in *input) rereadMultiline() error {
	misread := false
	in.visit(&document{}, func(s *scalar, _ yaml.Node) { misread = misread || s.misread() })
	if !misread {
		return nil
	}
	text, err := yaml.Marshal(in.file())
	if err != nil {
		return err
	}
	var root yaml.Node
	if err := yaml.Unmarshal(text, &root); err != nil {
		return syntaxError(string(text), err)
	}
	var doc document
	if err := root.Decode(&doc); err != nil {
		return err
	}
	in.visit(&doc, func(s *scalar, read yaml.Node) { s.value = read.Value })
	return nil
}

// A document is the file as yaml.v3 reads it back.
type document struct {
	Admins []yaml.Node            `yaml:"admins"`
	Nodes  []map[string]yaml.Node `yaml:"nodes"`
	Fields map[string]yaml.Node   `yaml:",inline"`
}

// visit calls f with every value of the input and its counterpart in doc, which is the zero
// node if doc has none. The order is unspecified.
func (in *input) visit(doc *document, f func(*scalar, yaml.Node)) {
	for name, s := range in.fields {
		f(s, doc.Fields[name])
	}
	for i, s := range in.admins {
		f(s, itemAt(doc.Admins, i))
	}
	for i, entry := range in.nodes {
		for key, s := range entry {
			f(s, itemAt(doc.Nodes, i)[key])
		}
	}
}

func itemAt[T any](list []T, i int) (item T) {
	if i < len(list) {
		item = list[i]
	}
	return item
}

// file returns the contents of the YAML file. It includes three local limits, because their lines can affect where
// the parser fails.
func (in *input) file() map[string]any {
	file := map[string]any{
		"cluster_id":    hex.EncodeToString(in.cluster[:]),
		"status_budget": "1 GiB", "max_pending_bytes": "64 GiB", "client_pending_bytes": "64 GiB",
	}
	for name, s := range in.fields {
		file[name] = s.given
	}
	var admins []string
	for _, s := range in.admins {
		admins = append(admins, s.given)
	}
	nodes := make([]map[string]string, len(in.nodes))
	for i, entry := range in.nodes {
		nodes[i] = map[string]string{}
		if entry == nil {
			nodes[i]["removed"] = "true"
		}
		for key, s := range entry {
			nodes[i][key] = s.given
		}
	}
	file["admins"], file["nodes"] = admins, nodes
	return file
}

var yamlError = regexp.MustCompile(`(?s)^yaml: (?:line (\d+): )?(.*)$`)

// syntaxError returns the refusal for a file that the library cannot parse. A common mistake
// near the failing line takes precedence over the library's message.
func syntaxError(text string, err error) error {
	line, problem := 0, err.Error()
	if m := yamlError.FindStringSubmatch(problem); m != nil {
		line, _ = strconv.Atoi(m[1]) // It stays 0 if the library names no line.
		problem = m[2]
	}
	for _, suspect := range suspects(strings.Split(text, "\n"), line) {
		if mistake := mistakeIn(suspect); mistake != "" {
			problem = mistake
			break
		}
	}
	return errors.New(lineNumbers.ReplaceAllString(notYAML.with(problem), "$1"))
}

// suspects returns the lines in which to look for a mistake: the failing line, the one after it, and then the earlier
// ones in reverse order. If the failing line is unknown, it returns all lines.
func suspects(lines []string, failing int) []string {
	if failing < 1 || failing > len(lines) {
		return lines
	}
	list := []string{lines[failing-1], itemAt(lines, failing)}
	for i := failing - 2; i >= 0; i-- {
		list = append(list, lines[i])
	}
	return list
}

// bracketed matches an IPv6 address in brackets, which begins a list in YAML.
var bracketed = regexp.MustCompile(`\s\[[0-9A-Fa-f]*:[0-9A-Fa-f:.]*\]`)

// mistakeIn describes a common mistake in a line of YAML, or returns "".
func mistakeIn(line string) string {
	content := strings.TrimLeftFunc(line, unicode15.IsSpace)
	if strings.HasPrefix(content, "```") {
		return markdownFence.with()
	}
	if i := strings.IndexByte(line[:len(line)-len(content)], '\t'); i >= 0 && content != "" {
		return tabInIndent.with(1 + i)
	}
	if bracketed.MatchString(line) {
		return bracketedIPv6.with()
	}
	var openQuote rune
	column, before := 0, ' '
	for _, r := range line {
		column++
		switch {
		case openQuote != 0:
			if r == openQuote {
				openQuote = 0
			}
		case r == '"' || r == '\'':
			openQuote = r
		case r == '#' && (before == ' ' || before == '\t'):
			return ""
		case oddity(r) != "":
			return oddityInColumn.with(column, oddity(r))
		}
		before = r
	}
	return ""
}
