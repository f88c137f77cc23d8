//go:build !quick

package docs_test

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// commandNames matches the first word of the commands that the help, the messages and the prose suggest. Messages often
// fill in that word.
const commandNames = `(?:pbftd?|go|make|bash|curl|grpcurl|etcdctl|kubectl|systemctl|npm|pip|%s) `

var (
	shellBlock = regexp.MustCompile("(?ms)^ *```(?:sh|bash|shell|console)\n(.*?)^ *```")
	// suggestion captures a command that stands on an indented line, in backticks or in double quotes.
	suggestion = regexp.MustCompile(`(?m)^  +(` + commandNames + ".*)|`(" + commandNames + "[^`]*)`" +
		`|"(` + commandNames + `[^"\n]*)"`)
	formatVerb = regexp.MustCompile(`%\[\d\]`)

	quoted = regexp.MustCompile(`\\.|'[^']*'|"(\\.|[^"\\])*"`)
	// fileGlob matches the patterns that are meant to match files, such as *.vote.
	fileGlob = regexp.MustCompile(`\*\w*\.\w+`)
	// history matches a reference to the history, which both shells expand even inside double quotes.
	history = regexp.MustCompile(`![^\s=(]`)

	hazards = []struct {
		pattern *regexp.Regexp
		effect  string
	}{
		{regexp.MustCompile(`(^|\s)#`), "zsh takes a comment for arguments"},
		{regexp.MustCompile(`(?m)^ *\$ `), "a prompt is not part of the command"},
		{regexp.MustCompile(`\*|[^$]\?|\[\S+\]`), "zsh refuses a pattern that matches no file"},
		{regexp.MustCompile(`\s=\S`), "zsh takes a word that begins with = for the name of a command"},
		{regexp.MustCompile(`\$\w+:[a-zA-Z]`), "zsh takes the letter after a variable and a colon for a modifier"},
		{regexp.MustCompile(`(^|\s)(path|status)=|for (path|status) `), "zsh reserves this variable"},
		{history, "the shell expands ! from its history"},
	}
)

// pasteHazard says what would go wrong if commands were pasted into an interactive bash or zsh, or returns "".
func pasteHazard(commands string) string {
	bare := quoted.ReplaceAllStringFunc(commands, func(text string) string {
		if text[0] == '"' {
			return "text" + history.FindString(text)
		}
		return "text"
	})
	bare = fileGlob.ReplaceAllString(bare, "file")

	for _, h := range hazards {
		if h.pattern.MatchString(bare) {
			return h.effect
		}
	}
	return ""
}

// checkSuggestions checks the commands that a text suggests.
func checkSuggestions(t *testing.T, where, text string) {
	t.Helper()
	for _, match := range suggestion.FindAllStringSubmatch(synopsis.ReplaceAllString(text, ""), -1) {
		command := match[1] + match[2] + match[3]
		if effect := pasteHazard(command); effect != "" {
			t.Errorf("%s: %s: %s", where, effect, command)
		}
	}
}

// synopsis matches the part of a help text that describes a command's syntax.
var synopsis = regexp.MustCompile(`(?m)^Usage:\n(.+\n)*`)

func TestTheExamplesOfEveryPageCanBePasted(t *testing.T) {
	for _, page := range markdownFiles(t, "..") {
		text := read(t, "../"+page)
		for _, block := range shellBlock.FindAllStringSubmatch(text, -1) {
			if effect := pasteHazard(block[1]); effect != "" {
				t.Errorf("%s: %s:\n%s", page, effect, block[1])
			}
		}
		checkSuggestions(t, page, shellBlock.ReplaceAllString(text, ""))
	}
}

func TestTheExamplesInMessagesCanBePasted(t *testing.T) {
	for _, dir := range []string{"client", "cmd", "config", "examples", "internal", "server"} {
		check(t, fs.WalkDir(os.DirFS(".."), dir, func(file string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(file, ".go") && !strings.HasSuffix(file, "_test.go") {
				for _, text := range stringLiterals(read(t, "../"+file)) {
					checkSuggestions(t, file, formatVerb.ReplaceAllString(text, "%"))
				}
			}
			return err
		}))
	}
}

// stringLiterals returns the values of the string literals in Go source.
func stringLiterals(source string) (texts []string) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), []byte(source), nil, 0)
	for {
		switch _, kind, literal := s.Scan(); kind {
		case token.EOF:
			return texts
		case token.STRING:
			text, _ := strconv.Unquote(literal) // The source compiles, so its literals are valid.
			texts = append(texts, text)
		}
	}
}

func TestCommandsThatCannotBePastedAreFound(t *testing.T) {
	for command, safe := range map[string]bool{
		"pbftd demo    # runs a cluster":          false,
		"$ pbft status":                           false,
		"curl localhost/v1/audit?after=1":         false,
		"pip install client[yaml]":                false,
		"pbft list north/*":                       false,
		`pbft put greeting "hello!x"`:             false,
		"scp pbft.yaml $host:trial":               false,
		"pbft put sum =x":                         false,
		"path=data/0":                             false,
		`curl -d '{"id":[8,0]} #!x' "host/a?b=c"`: true,
		"pbftd recover finish *.vote; echo $?":    true,
	} {
		if effect := pasteHazard(command); (effect == "") != safe {
			t.Errorf("%s: got the hazard %q, but whether it is safe should be %v", command, effect, safe)
		}
	}
}
