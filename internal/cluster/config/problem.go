package config

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/internal/base/escape"
)

// A requirement is the reason why a value was rejected. The code that checks a value knows what is required of it,
// but not the key or how the value was written, so describeRejection completes the sentence.
type requirement struct {
	must   string // must completes the sentence that begins with "KEY must".
	advice string // advice says how to correct the value, and may be empty.
}

// must returns a requirement without advice.
func must(format string, args ...any) requirement {
	return requirement{must: fmt.Sprintf(format, args...)}
}

// withAdvice returns r with the given advice.
func (r requirement) withAdvice(format string, args ...any) requirement {
	r.advice = fmt.Sprintf(format, args...)
	return r
}

// Error implements error.
func (r requirement) Error() string { return "must " + r.must }

// describeRejection returns the message for a key whose value, shown as got, was rejected with err.
func describeRejection(key, got string, err error) string {
	r, _ := errors.AsType[requirement](err)
	if r.advice == "" {
		return fmt.Sprintf("%s %v, got %s", key, err, got)
	}
	return fmt.Sprintf("%s %v, got %s; %s", key, err, got, r.advice)
}

// maxProblems is the maximum number of problems that are reported at once.
const maxProblems = 20

// problems returns all problems that have been found, one per line.
func (p *parser) problems() error {
	if p.omitted > 0 {
		p.errs = append(p.errs, fmt.Errorf("%stoo many problems; %d more not shown", p.place(0), p.omitted))
	}
	return errors.Join(p.errs...)
}

// place returns the prefix that locates a problem. Line 0 stands for the whole file. If there is no file name, the
// prefix is empty, because the user could not look up a line number.
func (p *parser) place(line int) string {
	switch {
	case p.file == "":
		return ""
	case line == 0:
		return p.file + ": "
	}
	return fmt.Sprintf("%s:%d: ", p.file, line)
}

// onLine returns a phrase that refers to another line of the file, or "" if there is no file name.
func (p *parser) onLine(line int) string {
	if p.file == "" {
		return ""
	}
	return fmt.Sprintf(" on line %d", line)
}

// fail reports a problem on a line.
func (p *parser) fail(line int, format string, args ...any) {
	if len(p.errs) == maxProblems {
		p.omitted++
		return
	}
	p.errs = append(p.errs, errors.New(escape.Redact(p.place(line)+fmt.Sprintf(format, args...))))
}

// reject reports that the value n of a key is invalid. An empty path stands for the whole file.
func (p *parser) reject(path string, n *yaml.Node, err error) {
	if path == "" {
		path = "the file"

		// Text that does not even mention the nodes is the wrong file, and may be a key or a passphrase.
		if n.Kind == yaml.ScalarNode && utf8.RuneCountInString(n.Value) > 1 && !strings.Contains(n.Value, keyNodes) {
			p.fail(n.Line, "%s", describeRejection(path, "plain text, which is not shown because it may be a secret", err))
			return
		}
	}
	// If the value has an invisible or look-alike character, that is the likely cause, so report it instead of the
	// requirement.
	if odd := firstOddity(firstText(n)); odd != "" {
		p.fail(n.Line, "%s is %s, which contains %s", path, describe(n), odd)
		return
	}
	p.fail(n.Line, "%s", describeRejection(path, describe(n), err))
}

// rejectKey reports that the value of a key, which may be its default, conflicts with the other values.
func (p *parser) rejectKey(name string, r requirement) {
	for _, k := range keysOf(p.config) {
		if k.name != name {
			continue
		}
		value := k.kind.text()
		if p.lines[name] == 0 {
			value += " (the default)"
		}
		p.fail(p.lines[name], "%s", describeRejection(name, value, r))
	}
}

// firstText returns the text of a value, or the first key of a mapping.
func firstText(n *yaml.Node) string {
	if n.Kind == yaml.MappingNode && len(n.Content) > 0 {
		n = n.Content[0]
	}
	return n.Value
}

// maxShown is the maximum number of bytes of a value that an error quotes.
const maxShown = 80

// describe returns a value as it should appear in an error message.
func describe(n *yaml.Node) string {
	switch {
	case n.Kind == yaml.MappingNode:
		return "a mapping"
	case n.Kind == yaml.SequenceNode:
		return "a list"
	case n.Kind == yaml.AliasNode:
		return "the alias *" + n.Value
	case isNull(n) && n.Value == "":
		return "nothing"
	case isNull(n):
		return n.Value + ", which YAML reads as null unless it is quoted"
	}
	text := escape.Redact(n.Value) // A secret may be unrecognisable once it has been cut short.
	if len(text) > maxShown {
		text = strings.ToValidUTF8(text[:maxShown], "") + "..."
	}
	quoted := strconv.Quote(text)
	if n.ShortTag() == "!!str" || quoted != `"`+text+`"` {
		return quoted
	}
	return text
}
