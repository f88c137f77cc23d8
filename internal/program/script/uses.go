package script

import "go.starlark.net/syntax"

// Uses reports whether a source refers to a member of a module. A comment, a string or a variable of the same name does
// not count. A module is not a value, so a program has no other way to reach its members.
func Uses(source, module, member string) (found bool) {
	c := &compiler{}
	c.try(1, func(*Thread) {
		file := c.parse(source)
		if file == nil || len(c.problems) > 0 {
			return
		}

		syntax.Walk(file, func(node syntax.Node) bool {
			if dot, ok := node.(*syntax.DotExpr); ok && dot.Name.Name == member && predeclaredName(dot.X) == module {
				found = true
			}
			return !found
		})
	})
	return found
}
