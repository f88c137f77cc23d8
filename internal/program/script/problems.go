package script

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.starlark.net/resolve"
	"go.starlark.net/syntax"
)

// maxProblems limits the problems that one compilation reports, and so the work of explaining them.
const maxProblems = 20

// A Problem is one reason for refusing a source.
type Problem struct {
	Line    int
	Message string
}

// Problems lists the reasons for refusing a source, in the order of their lines.
type Problems []Problem

// Error returns one line of text for each problem.
func (p Problems) Error() string {
	lines := transform(p, func(problem Problem) string {
		return fmt.Sprintf("line %d: %s", problem.Line, problem.Message)
	})
	return strings.Join(lines, "\n")
}

// sorted returns the problems in order, without repetitions.
func (p Problems) sorted() Problems {
	var distinct Problems
	for _, problem := range p {
		if !slices.Contains(distinct, problem) {
			distinct = append(distinct, problem)
		}
	}

	slices.SortStableFunc(distinct, func(a, b Problem) int { return cmp.Compare(a.Line, b.Line) })
	return distinct
}

func (c *compiler) full() bool {
	return len(c.problems) >= maxProblems
}

func (c *compiler) report(line int32, message string) {
	if !c.full() {
		c.problems = append(c.problems, Problem{Line: int(line), Message: message})
	}
}

func (c *compiler) refuse(node syntax.Node, message string) {
	if !c.full() {
		c.report(lineOf(node), message)
	}
}

// try runs a check on a thread of its own, and reports any failure or panic as a problem.
func (c *compiler) try(line int32, check func(t *Thread)) {
	_, err := Run(Options{Fuel: MaxFuel}, func(t *Thread) {
		t.inHost = false
		check(t)
	})
	if err != nil {
		c.report(line, err.Error())
	}
}

// refuseName explains why a name has no value.
func (c *compiler) refuseName(node *syntax.Ident) {
	if c.full() {
		return
	}
	if module, ok := c.modules[node.Name]; ok {
		advice := cmp.Or(nameAdvice[node.Name], "add a dot and one of its functions: "+module.contents())
		c.refuse(node, fmt.Sprintf("%s is a module; %s", node.Name, advice))
		return
	}

	known := slices.Concat(namesIn(constants), namesIn(builtins), namesIn(c.modules))
	for _, ident := range c.idents {
		if binding, ok := ident.Binding.(*resolve.Binding); ok && binding.First == ident {
			known = append(known, ident.Name)
		}
	}

	advice := cmp.Or(nameAdvice[node.Name], c.suggestMember(node.Name), suggest(node.Name, known), "define it first")
	c.refuse(node, fmt.Sprintf("%s is not defined; %s", brief(node.Name), advice))
}

// suggestMember helps an author who has left out the name of a module. It returns "" if no module has such a member.
func (c *compiler) suggestMember(name string) string {
	for _, module := range namesIn(c.modules) {
		if member, ok := c.modules[module].members[name]; ok {
			return "did you mean " + member.name + "?"
		}
	}
	return ""
}

func (c *compiler) refuseMember(module *Module, node *syntax.Ident) {
	if c.full() {
		return
	}

	name := module.name + "." + brief(node.Name)
	advice := cmp.Or(nameAdvice[name], suggest(node.Name, namesIn(module.members)), "the module has "+module.contents())
	c.refuse(node, fmt.Sprintf("there is no function %s; %s", name, advice))
}

func (m *Module) contents() string {
	return strings.Join(namesIn(m.members), ", ")
}

func (c *compiler) refuseMethod(node *syntax.DotExpr) {
	// In time.time(), the unknown name before the dot has already been refused, and is the only real problem.
	receiver := predeclaredName(node.X)
	undefined := receiver != "" && builtins[receiver] == nil && constants[receiver] == nil
	if undefined || c.full() {
		return
	}

	var known []string
	for _, typeName := range typesWithMethods {
		known = append(known, namesIn(methods[typeName])...)
	}

	name := brief(node.Name.Name)
	advice := cmp.Or(methodAdvice[name], suggest(name, known), "for an entry of a dict, write x["+Quote(name)+"]")
	c.refuse(node.Name, fmt.Sprintf("no type has a method or field %s; %s", name, advice))
}

func namesIn[T any](table map[string]T) []string {
	return slices.Sorted(maps.Keys(table))
}

// suggest proposes the known name that is most like a misspelt one. It returns "" if none is close.
func suggest(name string, known []string) string {
	name = strings.ToLower(brief(name))

	suggestion := ""
	least := min(len(name)/3, 2) + 1
	for _, candidate := range known {
		if magnitude(int64(len(candidate)-len(name))) >= uint64(least) {
			continue
		}
		if distance := editDistance(name, strings.ToLower(candidate)); distance < least {
			least = distance
			suggestion = "did you mean " + candidate + "?"
		}
	}
	return suggestion
}

// editDistance counts the insertions, deletions, replacements and swaps that turn a into b. Beyond two, it returns 3.
func editDistance(a, b string) int {
	edits := 0
	for edits < 3 && !withinEdits(a, b, edits) {
		edits++
	}
	return edits
}

func withinEdits(a, b string, edits int) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a = a[1:]
		b = b[1:]
	}
	if a == "" || b == "" || edits == 0 {
		return len(a)+len(b) <= edits
	}

	swapped := len(a) > 1 && len(b) > 1 && a[0] == b[1] && a[1] == b[0]
	if swapped && withinEdits(a[2:], b[2:], edits-1) {
		return true
	}
	return withinEdits(a[1:], b, edits-1) || withinEdits(a, b[1:], edits-1) || withinEdits(a[1:], b[1:], edits-1)
}
