package script

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"go.starlark.net/resolve"
	"go.starlark.net/syntax"
)

// The set of valid sources is frozen, so take these steps before you upgrade go.starlark.net:
//
//  1. Read the changes to its packages syntax and resolve. Look for syntax that is newly accepted or refused, new
//     fields in existing nodes, and changes to escapes, scopes or the numbering of variables.
//  2. Refuse any new syntax in this file. Otherwise, a deployment that once failed could succeed on replay.
//  3. Run "PBFT_LONG=1 go test ./internal/program/script". This also checks that our limit on nesting is reached before
//     the parser's, and that its messages are still recognised.
//
// If the library ever refuses a valid program, stay on the old version, or write a parser.

const (
	// MaxSourceBytes limits the size of a source.
	MaxSourceBytes = 48 << 10

	// maxNesting limits the depth of the syntax tree. The parser has a limit too, which differs between its versions,
	// so ours must be met first.
	maxNesting = 50
)

// parse returns the syntax tree with its names resolved, or nil if a problem rules out compiling it.
func (c *compiler) parse(source string) *syntax.File {
	if len(source) > MaxSourceBytes {
		c.report(1, fmt.Sprintf("the source has %d bytes, but the limit is %d; shorten it", len(source), MaxSourceBytes))
		return nil
	}

	source = strings.TrimPrefix(source, "\ufeff")
	c.checkCharacters(source)
	if len(c.problems) > 0 {
		return nil
	}

	// With explicit options, neither the parser nor the resolver consults the library's global flags.
	options := &syntax.FileOptions{While: true, Recursion: true}
	file, err := options.Parse("", source, 0)
	if err != nil {
		c.explainSyntaxError(source, err)
		return nil
	}

	for _, node := range file.Stmts {
		c.checkTree(node, 1)
	}
	if len(c.problems) > 0 {
		return nil
	}

	c.resolve(file)
	return file
}

// checkCharacters refuses bytes that would make the parser read something other than what an approver sees. It stops
// at a zero byte, ends a comment at a lone carriage return, and replaces invalid UTF-8.
func (c *compiler) checkCharacters(source string) {
	var number int32
	for line := range strings.SplitSeq(source, "\n") {
		number++
		line = strings.TrimSuffix(line, "\r")

		if !utf8.ValidString(line) || strings.Contains(line, "\x00") {
			c.report(number, "this is not text in UTF-8; save the file in that encoding")
			return
		}
		if strings.Contains(line, "\r") {
			c.report(number, "there is a carriage return within this line; end lines with LF or CRLF")
		}
	}
}

// checkTree checks the nesting and the names. It runs first, so that no later pass meets a deep tree.
func (c *compiler) checkTree(node syntax.Node, depth int) {
	if depth > maxNesting {
		c.refuse(node, adviceNesting)
		return
	}

	var elif syntax.Node
	switch node := node.(type) {
	case *syntax.Ident:
		// Other letters depend on Go's Unicode tables, and can imitate ASCII.
		if !consistsOf(node.Name, isASCII) {
			c.refuse(node, adviceASCII)
		}
		c.idents = append(c.idents, node)
	case *syntax.Comprehension:
		depth += len(node.Clauses) // Each clause runs inside the previous one.
	case *syntax.IfStmt:
		elif = elifOf(node)
	}

	syntax.Walk(node, func(child syntax.Node) bool {
		switch child {
		case node, nil:
			return true
		case elif:
			c.checkTree(child, depth)
		default:
			c.checkTree(child, depth+1)
		}
		return false
	})
}

// resolve binds each name to its variable.
func (c *compiler) resolve(file *syntax.File) {
	// The compiler reports unknown names itself. The resolver's search for similar ones takes quadratic time.
	anyName := func(string) bool { return true }
	err := resolve.File(file, anyName, anyName)
	if err == nil {
		return
	}

	var all resolve.ErrorList
	if !errors.As(err, &all) {
		c.report(1, adviceUnknown)
	}
	for _, e := range all {
		c.report(e.Pos.Line, reword(e.Msg))
	}
}

// explainSyntaxError reports every habit from Python that it finds, and the parser's error unless one of them accounts
// for it.
func (c *compiler) explainSyntaxError(source string, err error) {
	var e syntax.Error
	if !errors.As(err, &e) {
		c.report(1, adviceUnknown)
		return
	}

	// When the parser complains about the end of a line, it may already have moved to the next.
	line := e.Pos.Line
	if strings.HasPrefix(e.Msg, "got newline") && e.Pos.Col == 1 {
		line = max(line-1, 1)
	}

	c.reportHabits(source)
	if !slices.ContainsFunc(c.problems, func(p Problem) bool { return p.Line <= int(line) }) {
		c.report(line, reword(e.Msg))
	}
}

// lineOf returns the line on which a node begins.
func lineOf(node syntax.Node) int32 {
	// The resolver gives each lambda a return statement without a position.
	if statement, ok := node.(*syntax.ReturnStmt); ok && !statement.Return.IsValid() {
		node = statement.Result
	}
	return syntax.Start(node).Line
}
