package script

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// tokenPattern splits a source roughly as Python would. It is compiled on first use, because few processes need it.
var tokenPattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(strings.Join([]string{
		`#.*`,
		`\\\r?\n`,
		// The closing quotes are optional. Otherwise, each unclosed string would be scanned many times.
		`(?s)"""(?:\\.|[^\\])*?(?:"""|\\?$)`,
		`'''(?:\\.|[^\\])*?(?:'''|\\?$)`,
		`"(?:\\.|[^\\"\n])*"?`,
		`'(?:\\.|[^\\'\n])*'?`,
		`\w+`,
		`\*\*|//|<<|>>|->|&&|\|\||[<>=!:]=`,
		`[^ \t\r]`,
	}, "|"))
})

// A habitFinder looks for Python that is not Starlark. The parser stops at the first such place, and does not say what
// to write instead.
//
// It runs only after the parser has refused the source, so a wrong guess cannot change which programs are valid.
type habitFinder struct {
	*compiler
	line      int32
	statement []string // statement holds the tokens of the current statement so far.
	groups    []*group // groups holds the statement itself, and then each open bracket.
}

// A group records what has been seen directly within a pair of brackets, or outside all of them.
type group struct {
	bracket   string
	line      int32
	hasColon  bool
	hasLambda bool
	comparing bool // comparing is true in the right operand of a comparison.
}

func (c *compiler) reportHabits(source string) {
	h := &habitFinder{compiler: c, line: 1, groups: []*group{{}}}

	for _, token := range tokenPattern().FindAllString(source, -1) {
		switch {
		case len(h.groups) == 1 && (token == "\n" || token == ";"):
			h.statement = nil
			h.groups[0] = &group{}
		case token != "\n" && token[0] != '#' && token[0] != '\\':
			if advice := cmp.Or(h.wordAdvice(token), h.symbolAdvice(token)); advice != "" {
				h.report(h.line, advice)
			}
			h.advance(token)
		}
		h.line += int32(strings.Count(token, "\n"))
	}

	if open := h.group(); open.bracket != "" {
		h.report(open.line, "the bracket "+open.bracket+" is never closed; check the brackets and quotes")
	}
}

func (h *habitFinder) group() *group {
	return h.groups[len(h.groups)-1]
}

// previous returns the previous token of the statement, or a newline at its start.
func (h *habitFinder) previous() string {
	if len(h.statement) == 0 {
		return "\n"
	}
	return h.statement[len(h.statement)-1]
}

func (h *habitFinder) beginsWith(words ...string) bool {
	return len(h.statement) > 0 && slices.Contains(words, h.statement[0])
}

func (h *habitFinder) advance(token string) {
	h.statement = append(h.statement, token)

	current := h.group()
	switch token {
	case "(", "[", "{":
		h.groups = append(h.groups, &group{bracket: token, line: h.line})
	case ")", "]", "}":
		h.groups = h.groups[:max(len(h.groups)-1, 1)]
	case "lambda":
		current.hasLambda = true
	case "<", "<=", ">", ">=", "==", "!=":
		current.comparing = true
	case ":", "**":
		current.hasColon = true
		current.comparing = false
	case ",", "and", "or", "if", "else", "for":
		current.comparing = false
	}
}

// wordAdvice returns the advice for a word or a literal, if any.
func (h *habitFinder) wordAdvice(token string) string {
	isString := func(text string) bool { return text[0] == '"' || text[0] == '\'' }
	previous := h.previous()
	startsStatement := len(h.statement) == 0

	switch {
	case isString(token) && slices.Contains([]string{"f", "F", "rf", "fr"}, previous):
		return `there are no f-strings; write "{} and {}".format(a, b) or "%s and %s" % (a, b)`
	case isString(token) && isString(previous):
		return "adjacent strings are not joined; put + or a comma between them"
	case !isASCII(rune(token[0])):
		return adviceASCII
	case isASCIIDigit(rune(token[0])) && strings.Contains(token, "_"):
		return "a number cannot contain underscores; remove them"
	case token == "assert" && startsStatement:
		return "there is no assert; " + adviceAssert
	case token == "if" && previous == "else":
		return `write elif instead of "else if"`
	case token == "for" && h.group().bracket == "(":
		return "there are no generator expressions; use square brackets, as in sum([x for x in items])"
	case token == "load", token == "from" && !startsStatement, token == "as":
		if !h.beginsWith("import", "from", "except", "raise", "with") {
			return fmt.Sprintf("%s is a reserved word; choose another name", Quote(token))
		}
	}
	return keywordAdvice[token]
}

// symbolAdvice returns the advice for an operator or a punctuation mark, if any.
func (h *habitFinder) symbolAdvice(token string) string {
	switch token {
	case "/":
		return adviceDivision
	case "->":
		return adviceAnnotation
	case ":=":
		return "there is no operator :=; assign in a statement of its own"
	case "@":
		return "there are no decorators; call the wrapping function yourself"
	case "&&", "||", "!":
		return `the logical operators are "and", "or" and "not"`
	case "**":
		if !slices.Contains([]string{"(", "{", ",", "lambda"}, h.previous()) {
			return "there is no operator **; write pow(base, exponent)"
		}
		if h.group().bracket == "{" {
			return "** unpacks only in calls; to merge dicts, write a | b"
		}
	case "}":
		if h.group().bracket == "{" && !h.group().hasColon && h.previous() != "{" {
			return adviceSet
		}
	case "<", "<=", ">", ">=", "==", "!=":
		if h.group().comparing {
			return adviceChain
		}
	case ":":
		afterParameter := h.beginsWith("def") && len(h.groups) == 2 && !h.groups[0].hasColon && !h.group().hasLambda
		afterVariable := len(h.statement) == 1 && !h.beginsWith("else", "try", "except", "finally", "lambda")
		if afterParameter || afterVariable {
			return adviceAnnotation
		}
		if h.beginsWith("match") && len(h.groups) == 1 && !h.group().hasLambda {
			return "there is no match statement; use if and elif, or a dict of functions"
		}
	}
	return ""
}
