//go:build !quick

package cmd_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// This file finds the texts that users may see. advice_test.go checks them.

var repository = os.DirFS("..")

// unknown stands for a part of a message that is computed at run time.
const unknown = "X"

// A message is a text for users, and the place where it is written.
type message struct {
	place, text string
	inGo        bool
}

var (
	// notForUsers matches the paths of tests, tools and generated files, and of the pages that describe earlier releases
	// or quote the bytes of formats.
	notForUsers = regexp.MustCompile(`(^|/)(\.\w.*|testdata|tests?|node_modules|dist|bin|build)$|[_.]test\.\w+$|` +
		`^(gen|tools|client/internal/liar|server/internal/(sim|testing)|internal/testing)$|` +
		`^(docs/(api|(upgrade|reference/commands|internals/(encoding|log-format))\.md))$`)
	textFile = regexp.MustCompile(`\.(md|ya?ml|json|js|ts|py|html|proto|service)$`)
	verb     = regexp.MustCompile(`%[-+#.\d]*(?:\[(\d+)\])?[a-zA-Z%]`)
)

// allMessages returns the strings in the Go source, and the whole text of the other files that users read.
func allMessages(t *testing.T) (all []message) {
	err := fs.WalkDir(repository, ".", func(name string, d fs.DirEntry, err error) error {
		skip, isGo := notForUsers.MatchString(name), path.Ext(name) == ".go"
		switch {
		case err != nil:
			return err
		case skip && d.IsDir():
			return fs.SkipDir
		case skip || d.IsDir() || !isGo && !textFile.MatchString(name):
			return nil
		}
		text, err := fs.ReadFile(repository, name)
		if isGo {
			all = append(all, messagesIn(t, name, string(text))...)
		} else {
			all = append(all, message{place: name, text: string(text)})
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// messagesIn returns the strings of a Go file, assembled as far as that is possible without running it.
func messagesIn(t *testing.T, name, source string) (found []message) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	a := assembler{names: map[string]string{"Self": "pbftd", "Other": "pbft"}, used: map[ast.Expr]bool{}}
	if path.Dir(name) == "client/command" {
		a.names = map[string]string{"Self": "pbft", "Other": "pbftd"}
	}
	for node := range ast.Preorder(file) {
		if e, ok := node.(ast.Expr); ok && !a.used[e] {
			if text := a.text(e); text != unknown {
				found = append(found, message{fset.Position(e.Pos()).String(), text, true})
			}
		}
	}
	return found
}

// An assembler evaluates the expressions from which messages are built.
type assembler struct {
	names map[string]string // names holds the values of the fields of cli.Names.
	used  map[ast.Expr]bool // used holds the expressions that are already part of a message.
}

func (a assembler) text(e ast.Expr) string {
	a.used[e] = true
	switch e := e.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil {
			return text
		}
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			return a.text(e.X) + a.text(e.Y)
		}
	case *ast.SelectorExpr:
		if name := a.names[e.Sel.Name]; name != "" {
			return name
		}
	case *ast.CallExpr:
		return a.call(e)
	}
	return unknown
}

// call evaluates a call with a format string, or of the method that builds pbft's own command lines.
func (a assembler) call(e *ast.CallExpr) string {
	if f, ok := e.Fun.(*ast.SelectorExpr); ok && f.Sel.Name == "line" && a.names["Self"] == "pbft" {
		line := "pbft"
		for _, arg := range e.Args {
			line += " " + a.text(arg)
		}
		return line
	}
	peek := assembler{a.names, map[ast.Expr]bool{}}
	format := slices.IndexFunc(e.Args, func(arg ast.Expr) bool { return verb.MatchString(peek.text(arg)) })
	if format < 0 {
		return unknown
	}
	next := format
	return verb.ReplaceAllStringFunc(a.text(e.Args[format]), func(v string) string {
		if v == "%%" {
			return "%"
		}
		next++
		if n, err := strconv.Atoi(verb.FindStringSubmatch(v)[1]); err == nil {
			next = format + n
		}
		switch {
		case next >= len(e.Args):
			return unknown
		case strings.HasSuffix(v, "q"):
			return fmt.Sprintf("%q", a.text(e.Args[next]))
		}
		return a.text(e.Args[next])
	})
}

func TestMessagesAreAssembledFromTheirParts(t *testing.T) {
	const source = `package command
		var _ = fmt.Errorf("%d%%: run %q, or "+"%[3]s key", n, p.line("member", "list", id), p.names.Other)
		var _ = wrap(errors.New("see " + "docs/keys.md"))`
	var got []string
	for _, m := range messagesIn(t, "client/command/x.go", source) {
		got = append(got, m.text)
	}
	if want := []string{`X%: run "pbft member list X", or pbftd key`, "see docs/keys.md"}; !slices.Equal(got, want) {
		t.Errorf("the messages are %q, want %q", got, want)
	}
}
